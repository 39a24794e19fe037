helpers: [prepare.py, sitecustomize.py, python.sh, flotilla_asgi.py, flotilla_settings.py]
dir: '{{dir}}'
gitignore: 'true'
include: [.flotilla]
ignore: [.env, '.env.*', '*.sqlite3', '*.sqlite3-*', __pycache__, /.venv, /venv]
env:
  PYTHONPATH: .flotilla
  PYTHONUNBUFFERED: '1'
  DJANGO_SETTINGS_MODULE: flotilla_settings
