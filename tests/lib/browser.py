"""A real Chromium for tests, driven over its DevTools pipe. Python's standard library only.

Clicks and keys are the browser's own input events; controls are found by the names that people read. Everything that looks for something waits
until it is there. The browser ends when its pipe does, so with the test.

Source: Chrome DevTools Protocol (domains Target, Page, Runtime, Log, Input, Emulation).
"""

import base64
import errno
import fcntl
import json
import os
import pathlib
import platform
import select
import shutil
import socket
import subprocess
import tempfile

import old_kernel
from rig import Failure, check, wait_until

# The same engine without the parts of a desktop takes less than half of the CPU.
PROGRAM = shutil.which(os.environ.get("CHROMIUM", "chromium-headless-shell")) or shutil.which("chromium")
FLAGS = ["--headless", "--remote-debugging-pipe", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--disable-extensions", "--disable-breakpad", "--disable-smooth-scrolling",
         "--disable-dev-shm-usage", "--no-proxy-server", "--explicitly-allowed-ports=10080", "--lang=en-US", "--hide-scrollbars",
         "--disable-features=BackForwardCache,Translate,OptimizationHints,MediaRouter,AutofillServerCommunication",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"]
KEYS = {"Tab": 9, "Enter": 13, "Escape": 27, "Backspace": 8, " ": 32, "End": 35, "Home": 36, "ArrowLeft": 37, "ArrowUp": 38,
        "ArrowRight": 39, "ArrowDown": 40, "PageUp": 33, "PageDown": 34, "Delete": 46}
LIMIT_S, PAUSE_S = 60, 0.05
SOCKET_CALL = {"x86_64": 41, "aarch64": 198}  # the number of socket(2)
SHIFT = 8


class Lost(Failure):
    """The document was replaced during a call."""


class Fault(Failure):
    """A page has thrown, or broken its policy."""


def hide_address_changes() -> None:
    """Denies netlink sockets to this process and its children.

    Chromium cancels its requests when any address of the machine changes, as when another test starts a container. Without netlink, it assumes
    that it is online.
    """
    old_kernel.install([(old_kernel.IF_EQUAL, 0, 3, SOCKET_CALL[platform.machine()]), (old_kernel.LOAD, 0, 0, old_kernel.FIRST_ARGUMENT_AT),
                        *old_kernel.fail_if(old_kernel.IF_EQUAL, socket.AF_NETLINK, errno.EAFNOSUPPORT)])


class Browser:
    """One window with one tab; use it in a `with` statement."""

    def __init__(self, origin=""):
        self.origin, self.session, self.serial, self.unread, self.errors = origin, None, 0, b"", []
        self.flags, self.variables = [], {}  # added to those of the browser's process
        self.failed_requests = []  # of the current document, those that got no response

    def __enter__(self):
        self.profile = pathlib.Path(tempfile.mkdtemp(prefix="flotilla-browser-"))
        (theirs_in, self.sending), (self.hearing, theirs_out) = os.pipe(), os.pipe()

        def prepare_process():
            for number, end in enumerate([fcntl.fcntl(end, fcntl.F_DUPFD_CLOEXEC, 10) for end in (theirs_in, theirs_out)], 3):
                os.dup2(end, number)
            if as_root:  # Only root's tests start containers, and the filter would disable a setuid sandbox.
                hide_address_changes()

        as_root = ["--no-sandbox"] if os.geteuid() == 0 else []
        with open(self.profile / "output", "wb") as output:
            self.process = subprocess.Popen([PROGRAM, *FLAGS, *self.flags, *as_root, f"--user-data-dir={self.profile}", "about:blank"],
                                            env={**os.environ, **self.variables}, close_fds=False,
                                            stdin=subprocess.DEVNULL, stdout=output, stderr=output, preexec_fn=prepare_process)
        os.close(theirs_in)
        os.close(theirs_out)
        [tab, *_] = wait_until("a tab", lambda: [one for one in self.call("Target.getTargets")["targetInfos"] if one["type"] == "page"], LIMIT_S)
        self.session = self.call("Target.attachToTarget", targetId=tab["targetId"], flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log"):
            self.call(f"{domain}.enable")
        self.call("Page.addScriptToEvaluateOnNewDocument", source=pathlib.Path(__file__).with_suffix(".js").read_text())
        self.call("Emulation.setFocusEmulationEnabled", enabled=True)
        self.screen()
        return self

    def __exit__(self, *failure):
        os.close(self.sending)
        try:
            self.process.wait(LIMIT_S)
        except subprocess.TimeoutExpired:
            self.process.kill()
        os.close(self.hearing)
        shutil.rmtree(self.profile, ignore_errors=True)

    def next_message(self):
        while b"\0" not in self.unread:
            more = select.select([self.hearing], [], [], 2 * LIMIT_S)[0] and os.read(self.hearing, 1 << 20)
            if not more:
                raise Failure(f"the browser does not answer: {(self.profile / 'output').read_text(errors='replace')[-2000:]}")
            self.unread += more
        message, _, self.unread = self.unread.partition(b"\0")
        return json.loads(message)

    def note(self, event, about):
        """Refusals of the API are not errors of a page; a file of its own that is missing is."""
        if event == "Runtime.exceptionThrown":
            details = about["exceptionDetails"]
            self.errors.append(details.get("exception", {}).get("description", details["text"]))
        elif event == "Runtime.consoleAPICalled" and about["type"] in ("error", "assert"):
            self.errors.append(" ".join(str(one.get("value", one.get("description"))) for one in about["args"]))
        elif event == "Log.entryAdded" and (entry := about["entry"])["level"] == "error":
            if entry["source"] != "network" or ("404" in entry["text"] and entry.get("url", "").endswith((".js", ".css", ".svg"))):
                self.errors.append(f"{entry['text']} {entry.get('url', '')}")
            elif "net::ERR_" in entry["text"]:
                self.failed_requests.append(f"{entry['text']} {entry.get('url', '')}")

    def call(self, method, **parameters):
        self.serial += 1
        message = {"id": self.serial, "method": method, "params": parameters, **({"sessionId": self.session} if self.session else {})}
        with open(self.sending, "wb", closefd=False) as pipe:
            pipe.write(json.dumps(message).encode() + b"\0")
        while (answer := self.next_message()).get("id") != self.serial:
            self.note(answer.get("method"), answer.get("params"))
        if "error" in answer:
            raise (Lost if answer["error"]["code"] == -32000 else Failure)(f"{method}: {answer['error']}")
        return answer["result"]

    def js(self, expression):
        """Its value as JSON has it; a promise is waited for."""
        answer = self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        if "exceptionDetails" in answer:
            raise Failure(f"{expression[:200]}: {answer['result'].get('description')}")
        return answer["result"].get("value")

    def probe(self, function, *arguments):
        """A function of browser.js."""
        return self.js(f"globalThis.probe?.{function}(...{json.dumps(arguments)})")

    def until(self, what, condition):
        """As rig.wait_until, and tells what was on the screen. An error of the page ends the wait."""
        def poll():
            self.check_no_errors()
            try:
                return condition()
            except Lost:
                return None

        try:
            return wait_until(what, poll, LIMIT_S, PAUSE_S)
        except Failure as failure:
            raise type(failure)("\n".join([str(failure), *self.failed_requests[:5], f"{self.js('location.href')} shows:", self.text("body")[:3000]])) from None

    def check_no_errors(self):
        errors, self.errors = self.errors, []
        if errors:
            raise Fault("the page has errors:\n" + "\n".join(errors[:5]))

    # ---- what people do and see ----

    def screen(self, width=1280, height=800, dark=False):
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": "dark" if dark else "light"}])

    def open(self, url):
        """Loads a new document: a path at `origin`, or a whole URL."""
        self.js("globalThis.isOld = true")
        self.failed_requests = []
        answer = self.call("Page.navigate", url=self.origin + url if url.startswith("/") else url)
        check("errorText" not in answer, f"{url}: {answer}")
        self.until(f"{url} is loaded", lambda: self.js("!globalThis.isOld && document.readyState === 'complete'"))

    def url(self):
        return self.js("location.pathname + location.search")

    def text(self, within="body"):
        """What is shown now in all that fits the selector."""
        return self.probe("text", within) or ""

    def see(self, *texts, within="body"):
        self.until(f"{texts} in {within}", lambda: (shown := self.text(within)) and all(text in shown for text in texts))

    def see_no(self, text, within="body"):
        self.until(f"no {text!r} in {within}", lambda: text not in self.text(within))

    def rows(self, label):
        """The cells' texts, now, of the table with this label."""
        return self.probe("rows", label) or []

    def see_row(self, label, *texts):
        """The first row of that table that has all these texts."""
        return self.until(f"{texts} in a row of {label}",
                          lambda: next((row for row in self.rows(label) if all(text in "\t".join(row) for text in texts)), None))

    def click(self, name, within="body"):
        """A control by its label or text: one that is called just so, else the first that begins so. While a dialog is open, one in it."""
        def attempt():
            place = self.probe("aim", name, within)
            for kind in ("mousePressed", "mouseReleased") if place else ():
                self.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **place)
            try:
                return place and self.probe("hasMissed") is not True
            except Lost:  # it has led to another document
                return True

        self.until(f"a click on {name!r}", attempt)

    def fill(self, name, text, within="body"):
        """Replaces what is in a field; of a choice, takes the option with this text."""
        if self.until(f"a field {name!r}", lambda: self.probe("enter", name, within, text)) == "text":
            self.type(text) if text else self.press("Backspace")

    def type(self, text):
        self.call("Input.insertText", text=text)

    def press(self, *keys):
        """Keys by name, as "Enter" or "Shift+Tab", or characters."""
        for named in keys:
            key = named.removeprefix("Shift+")
            event = {"key": key, "windowsVirtualKeyCode": KEYS.get(key, 0), "modifiers": SHIFT if key != named else 0}
            self.call("Input.dispatchKeyEvent", type="keyDown", text="\r" if key == "Enter" else key if len(key) == 1 else "", **event)
            self.call("Input.dispatchKeyEvent", type="keyUp", **event)

    def focused(self):
        """The name of what has the focus."""
        return self.probe("focused")

    def tab_to(self, name):
        """Presses Tab until a control whose name begins so has the focus."""
        self.until(f"a control {name!r}", lambda: self.probe("has", name))
        for _ in range(400):
            if self.focused().startswith(name):
                return
            self.press("Tab")
        raise Failure(f"Tab does not lead to {name!r}")

    def picture(self, path):
        self.probe("drawn")
        pathlib.Path(path).write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
