#!/usr/bin/env python3
"""The settings of the preset django serve uploaded files. django_media_test.py PROGRAM."""

import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import presets  # noqa: E402
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
FILES = {
    "manage.py": "import os, django\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n",
    "requirements.txt": "django\n",
    "shop/wsgi.py": "",
    "shop/settings.py": "import pathlib\nDATABASES = {}\nROOT_URLCONF = 'shop.urls'\nMEDIA_URL = 'media/'\n"
                        "MEDIA_ROOT = pathlib.Path(__file__).parents[1] / 'media'\nSENDFILE_ROOT = MEDIA_ROOT / 'private'\n"
                        "import os\nexec(os.getenv('SETTINGS', ''))\n",
    "shop/urls.py": "import os\nfrom django.http import HttpResponse\nfrom django.urls import include, path, re_path\n"
                    "deny = lambda request, **names: HttpResponse('denied')\n"
                    "urlpatterns = [*eval(os.getenv('VIEWS', '[]')), path('<path:rest>', lambda request, rest: HttpResponse('page'))]\n",
    "shop/login.py": "from django.http import HttpResponse\nfrom django.utils.deprecation import MiddlewareMixin\n"
                     "class Required(MiddlewareMixin):\n    def process_view(self, *args):\n        return HttpResponse('log in')\n",
    "whitenoise/middleware.py": "def WhiteNoiseMiddleware(get_response):\n    return get_response\n",
    "media/logo.txt": "logo",
}
UPLOADS = {"a.html": "upload", "a.svg": "image", "private/a.txt": "secret", ".hidden": "secret", "../db": "secret"}
CLIENT = """import sys
sys.path.insert(0, ".flotilla")
import django, django.test
django.setup()
for path in sys.argv[1:]:
    response = django.test.Client().get(path)
    print(response.getvalue().decode(), response.get("Content-Security-Policy", "-"))
"""


def uploads_are_served_unless_the_project_has_a_view_for_them() -> None:
    with tempfile.TemporaryDirectory() as home:
        root = pathlib.Path(home, "shop")

        def write(files: dict[str, str], folder: str = ".") -> None:
            for name, text in files.items():
                (root / folder / name).parent.mkdir(parents=True, exist_ok=True)
                (root / folder / name).write_text(text)

        def run(*command: str | pathlib.Path, **env: str) -> str:
            done = subprocess.run(command, cwd=root, capture_output=True, text=True, timeout=60, env={**os.environ, **env})
            check(done.returncode == 0, done)
            return done.stdout

        write(FILES)
        run(PROGRAM, "init")
        write(UPLOADS, ".flotilla/data/media")
        presets.write_helpers(root)
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            service = json.loads(run(PROGRAM, "deploy", "--check", "--json", "--addr", f"127.0.0.1:{closed.getsockname()[1]}"))
        check(service["shareable_volumes"] == ["shop-data"] and service["adaptive_rollout"] and service["verify_route"], service)
        env = {**service["env"], "STATE_DIRECTORY": home, "PYTHONPATH": ""}
        client = (sys.executable, "-B", "-c", CLIENT)
        pages = run(*client, *(f"/media/{name}" for name in ("logo.txt", *UPLOADS, "/etc/passwd")), **env).splitlines()
        check(pages == ["logo sandbox", "upload sandbox", "image sandbox", "page -", "page -", "page -", "page -"], pages)
        for private in [{"SERVE_MEDIA": ""}, {"SETTINGS": "del MEDIA_URL"}, {"VIEWS": "[path('media/download/<int:key>/', deny)]"},
                        {"VIEWS": r"[re_path('^media/', include([re_path(r'^(?P<key>\d+)$', deny)]))]"},
                        {"SETTINGS": "MIDDLEWARE = ['shop.login.Required']"}]:
            pages = run(*client, "/media/a.html", "/a.html", **{**env, **private}).splitlines()
            check(len(pages) == 2 and set(pages) <= {"page -", "log in -"}, (private, pages))


if __name__ == "__main__":
    sys.exit(run_cases([uploads_are_served_unless_the_project_has_a_view_for_them]))
