#!/usr/bin/env python3
"""The settings that init writes for Django serve uploaded files. django_media_test.py PROGRAM."""

import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
FILES = {
    "manage.py": "import os, django\nos.environ.setdefault('DJANGO_SETTINGS_MODULE', 'shop.settings')\n",
    "requirements.txt": "django\n",
    "shop/wsgi.py": "",
    "shop/settings.py": "import pathlib\nDATABASES = {}\nROOT_URLCONF = 'shop.urls'\nMEDIA_URL = 'media/'\n"
                        "MEDIA_ROOT = pathlib.Path(__file__).parents[1] / 'media'\n",
    "shop/urls.py": "from django.http import HttpResponse\nfrom django.urls import path\n"
                    "urlpatterns = [path('media/private/<name>', lambda request, name: HttpResponse('denied')),\n"
                    "               path('<path:rest>', lambda request, rest: HttpResponse('page'))]\n",
    "whitenoise/middleware.py": "def WhiteNoiseMiddleware(get_response):\n    return get_response\n",
    "media/logo.txt": "logo",
}
UPLOADS = {"a.html": "upload", "private/a.txt": "secret", ".hidden": "secret", "../db": "secret"}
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
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            service = json.loads(run(PROGRAM, "deploy", "--check", "--json", "--addr", f"127.0.0.1:{closed.getsockname()[1]}"))
        check(service["shareable_volumes"] == ["shop-data"] and service["adaptive_rollout"] and service["verify_route"], service)
        env = {**service["env"], "STATE_DIRECTORY": home, "PYTHONPATH": ""}
        client = (sys.executable, "-B", "-c", CLIENT)
        pages = run(*client, *(f"/media/{name}" for name in ("logo.txt", *UPLOADS, "/etc/passwd")), **env).splitlines()
        check(pages == ["logo sandbox", "upload sandbox", "denied -", "page -", "page -", "page -"], pages)
        check(run(*client, "/media/a.html", **{**env, "SERVE_MEDIA": ""}) == "page -\n", "uploads are public without SERVE_MEDIA")


if __name__ == "__main__":
    sys.exit(run_cases([uploads_are_served_unless_the_project_has_a_view_for_them]))
