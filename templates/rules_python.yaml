# Python: the application, its server, and its packages. prepare.py finds the lock file.

- when: {language: python}
  set: {ignore: ', __pycache__, /.venv, /venv', with: '', identifier: '[A-Za-z_][A-Za-z0-9_]*'}
  load: {libraries: '{requirements.txt,requirements/{base,common,prod*}.txt,pyproject.toml,Pipfile}', source: '**/*.py'}
  then:
    - replace: [libraries, '^[[:blank:]]*#.*', '']
    # A virtual environment works only on the machine that created it.
    - file: '*/pyvenv.cfg'
      when: {file: '^(.*)/'}
      unless: {'1': '^venv$'}
      set: {ignore: '{{ignore}}, /{{1}}'}

# Django
- when: {language: python}
  set: {names_settings: 'DJANGO_SETTINGS_MODULE["''][],=[:space:]]*["'']([A-Za-z_][A-Za-z0-9_.]*)["'']'}
  file: {'{{inner}}manage.py': '{{names_settings}}'}
  default: {django: '{{1}}', manage: '{{file}}', root: '{{file|dir}}', sources: '', wsgi: '''django.core.wsgi:get_wsgi_application()'''}
  why: '{{manage}} names the settings of Django.'
  then:
    - unless: {root: .}
      file: src/*/wsgi.py
      set: {root: src/}
    - when: {root: '(.*)/'}
      set: {sources: ':{{1}}'}
    # The wsgi.py that is nearest to the settings counts, unless it would override the production settings.
    - set: {package_path: '{{django}}'}
      replace: [package_path, '\.', /]
      when: {package_path: '^(([^/]+/)([^/]+/)?)([^/]+/)?'}
      file: '{{root}}{{{1}}{{4}},{{1}},{{2}}}wsgi.py'
      then:
        - file: {'{{file}}': '{{names_settings}}'}
          set: {django: '{{1}}'}
        - no_file: {'{{file}}': 'DJANGO_SETTINGS_MODULE["'']] *='}
          when: {file: '^{{root}}(.*)\.py$'}
          set: {wsgi: '{{1}}'}
          replace: [wsgi, /, .]
    - set: {settings_path: '{{django}}'}
      replace: [settings_path, '\.', /]
    # The production module beside development settings, such as Wagtail's default, replaces them.
    - when: {settings_path: '^(.*[/_])(dev|development|local)$'}
      file: '{{root}}{{1}}{production,prod}.py'
      then:
        - when: {file: '^{{root}}(.*)\.py$'}
          set: {django: '{{1}}'}
          replace: [django, /, .]
          why: '{{file}} has the production settings.'
    - replace: [settings_path, 'settings/.*', settings]
      load: {settings: '{{root}}{{settings_path}}{,/*}.py'}
    - when: {settings: MEDIA_ROOT}
      set: {uploads: 'yes', has_volume: 'yes'}
      add: {steps: 'If uploaded files are private, remove SERVE_MEDIA from flotilla.yaml'}
    - first: [{when: {settings: sqlite}}, {when: {settings: DATABASES}, set: {has_server_database: 'yes', if_sqlite: ''}}]
      unless: has_server_database
      set: {has_volume: 'yes', has_own_database: 'yes', if_sqlite: '# '}
    - when: {command: '\buwsgi\b'}
      unset: [command, has_procfile]
      why: The Procfile's uWSGI needs a virtual environment, so Gunicorn replaces it.
    - set: {description: a Django project, template: django.yaml, with: ' --with django gunicorn whitenoise'}
      add: {support: flotilla_settings.py, provided: [SECRET_KEY, ALLOWED_HOSTS, DJANGO_SETTINGS_MODULE]}
      unless: process
      default: {release: 'python3 {{manage}} migrate --no-input'}

- when: {language: python}
  unless: django
  set: {description: a Python project, template: python.yaml}
  first:
    - file: {'{{inner}}{main,app,api,server,*}.py': '^({{identifier}})[^=]*=[ a-z.]*FastAPI\('}
      set: {asgi: '{{1}}'}
    - file: {'{{inner}}{main,app,api,server,asgi}.py': '^(app|application)\b[^=]*= *[a-z_]*(app|application)\(\)'}
      when: {source: '\bFastAPI\('}
      then: [{file: {'{{file}}': '^(app|application)\b[^=]*='}, set: {asgi: '{{1}}'}}]
    - when: {source: '\bFlask\('}
      first:
        - file: {'{wsgi,app,main,server,application,run,*}.py': '^({{identifier}})[^=]*=[ a-z.]*(Flask|create_app)\('}
          set: {wsgi: '{{1}}'}
        - file: {'{{inner}}{__init__,app,main,*}.py': '^({{identifier}})[^=]*=[ a-z.]*Flask\('}
          set: {wsgi: '{{1}}'}
        - file: {'{{inner}}{__init__,app,main,*}.py': '^def (create_app|make_app)\(([^,)]*=[^)]*)?\)'}
          set: {wsgi: '{{1}}()'}
  then:
    - first: [{when: asgi, set: {module: '{{file}}'}}, {when: wsgi, set: {module: '{{file}}'}}]
      when: module
      why: '{{module}} defines the application.'
      set: {app_dir: ''}
      then:
        - no_file: src/__init__.py
          when: {module: '^src/(.*)'}
          set: {module: '{{1}}', app_dir: src}
        - replace: [module, '(/__init__)?\.py$', '']
        - replace: [module, /, .]
    - first:
        - when: command
        - when: asgi
          set:
            description: a FastAPI project
            application: '{{module}}:{{asgi}}'
            with: ' --with fastapi uvicorn'
            command: python3 -m uvicorn flotilla_asgi:app --host $HOST --port $PORT --no-proxy-headers --no-access-log --timeout-keep-alive 75
          add: {support: flotilla_asgi.py}
          then: [{when: {app_dir: .}, set: {command: '{{command}} --app-dir src'}}]
        - when: wsgi
          set: {with: ' --with flask gunicorn', command: 'python3 -m gunicorn {{module}}:{{wsgi}} --bind $HOST:$PORT --preload'}
          replace: [command, '([^ ]*\(\))', '"{{1}}"']
          then: [{when: {app_dir: .}, set: {command: '{{command}} --pythonpath src'}}]
        - file: {'{streamlit_app,app,main,Home,*}.py': '^import streamlit'}
          set:
            description: a Streamlit project
            with: ' --with streamlit'
            command: python3 -m streamlit run {{file}} --server.address $HOST --server.port $PORT --server.headless true --server.fileWatcherType none --browser.gatherUsageStats false
            health: /_stcore/health
          why: '{{file}} imports Streamlit.'
        - file: '{main.py,app.py,server.py,*_server.py,bot.py,worker.py}'
          set: {command: 'python3 {{file}}'}
          why: '{{file}} is the usual name of a program.'
          then: [{when: {file: '^(bot|worker)'}, set: {worker: 'yes'}}]
        - first: [{when: is_parent}, {when: member_of}, {set: {problem: 'no application was found. Name its command in a Procfile, as "web: COMMAND".'}}]
          set: {is_library: 'yes'}
          unset: template
    - unless: {process: '', command: 'upgrade'}
      first:
        - when: {wsgi: '', libraries: '[fF]lask.[mM]igrate'}
          file: migrations/env.py
          default: {release: 'python3 -m flask --app {{module}} db upgrade'}
          why: Flask-Migrate migrates the database before each release.
        - when: {libraries: alembic}
          file: alembic.ini
          default: {release: python3 -m alembic upgrade head}
          why: Alembic migrates the database before each release.

- when: {language: python, template: ''}
  then:
    # The commands of a Procfile expect the programs of the packages in their PATH.
    - when: {procfile: '^[^#]*\b(gunicorn|uvicorn)\b'}
      set: {server: '{{1}}'}
      unless: {libraries: '{{server}}', with: .}
      default: {extra: ' --with {{server}}'}
    - when: {source: 'DATABASE_UR[LI]', libraries: '[sS][qQ][lL][aA]lchemy'}
      unless: {libraries: 'psycopg|asyncpg|pg8000|[mM]y[sS][qQ][lL]', django: ''}
      set: {driver: ' psycopg2-binary', database: postgres}
      first: [{when: {with: .}}, {when: extra}, {set: {extra: ' --with'}}]
    - first:
        - unless: {with: ., extra: ''}
          no_file: '{requirements.txt,pyproject.toml,Pipfile}'
          set: {template: plain.yaml}
        - set: {prepare_note: Collects the packages for each of these Python versions. You can remove those that no node has.}
          add:
            support: [prepare.py, sitecustomize.py]
            include: .flotilla
            bundle: '{{cd}}python3 .flotilla/prepare.py 3.11 3.12 3.13{{with}}{{extra}}{{driver}}'
          then:
            - when: has_procfile
              set: {command: '. .flotilla/python.sh && {{command}}'}
              add: {support: python.sh}
            - when: has_own_release
              set: {release: '. .flotilla/python.sh && {{release}}'}
              add: {support: python.sh}
    - when: django
      unless: worker
      default: {command: 'python3 -m gunicorn {{wsgi}} --bind $HOST:$PORT --preload --workers 2 --threads 4 --keep-alive 75'}
      set: {command: 'python3 {{manage}} collectstatic --no-input --verbosity 0 && {{command}}'}
    # A variable that a module reads while it is imported must exist.
    - each: {source: '^[A-Za-z_][A-Za-z0-9_]* *= *os\.environ\[["'']([A-Z][A-Z0-9_]*)["'']]'}
      add: {required: '{{1}}'}
    # So must a field of Pydantic's settings that has no default.
    - each: {source: '^class .*\(BaseSettings\):\n(( .*\n)*)'}
      then:
        - set: {fields: '{{1}}'}
          each: {fields: '^    ([A-Z][A-Z0-9_]*): [A-Za-z]+$'}
          add: {required: '{{1}}'}
