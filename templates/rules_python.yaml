# Python: the application, its server, and its packages. prepare.py finds the lock file.

- when: {language: python}
  set: {ignore: ', __pycache__, /.venv, /venv', with: '', sources: '', below: '', identifier: '[A-Za-z_][A-Za-z0-9_]*'}
  default: {uvicorn: python3 -m uvicorn flotilla_asgi:app --host $HOST --port $PORT --no-proxy-headers --no-access-log --timeout-keep-alive 75}
  load: {libraries: '{requirements{,[-_.]prod*}.txt,requirements/{base,common,prod*}.txt,pyproject.toml,Pipfile,setup.py,setup.cfg}', source: '**/*.py'}
  then:
    - replace: [libraries, '^[[:blank:]]*#.*', '']
    # Packages for development are not installed.
    - replace: [libraries, '^\[(dependency-groups|dev-packages|tool\.poetry\.(dev-|group\.(dev|test)\.)dependencies)]\n(([^[].*)?\n)*', '']
    - replace: [source, '^[[:blank:]]*#.*\n', '']
    - file: 'src/{,*/}*.py'
      no_file: src/__init__.py
      set: {sources: ':src'}
    # A Procfile may name a port of its own, or a server that reloads.
    - replace: [command, ' --reload( |$)', '{{1}}']
    - unless: worker
      replace: [command, '(--(server\.)?port[ =]| -p |(--bind[ =]| -b ?)[0-9a-z.]*:)[0-9]+', '{{1}}$PORT']
    - when: {command: '\bcelery\b.* (beat|-B|--beat)\b'}
      unless: {command: ' (-s|-S|--schedule)|[;&|]'}
      set: {command: '{{command}} --schedule $STATE_DIRECTORY/schedule'}
    - when: {command: '\b(pybabel|translate) compile|compilemessages'}
      unless: process
      each_file: '{,*/,*/*/}{translations,locale}/'
      when: {file: '^([A-Za-z0-9_/-]*)/$'}
      add: {writable: '{{1}}'}
    # A virtual environment works only on the machine that created it.
    - file: '*/pyvenv.cfg'
      when: {file: '^(.*)/'}
      unless: {'1': '^venv$'}
      set: {ignore: '{{ignore}}, /{{1}}'}

# Django
- when: {language: python}
  set: {names_settings: 'DJANGO_SETTINGS_MODULE["''][],=[:space:]]*["'']([A-Za-z_][A-Za-z0-9_.]*)["'']'}
  file: {'{{inner}}manage.py': '{{names_settings}}'}
  default: {django: '{{1}}', manage: '{{file}}', root: '{{file|dir}}', wsgi: '''django.core.wsgi:get_wsgi_application()'''}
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
    - set: {own_settings: '{{django}}'}
      replace: [own_settings, '\.', /]
      load: {settings: '{{root}}{{own_settings}}.py'}
    - replace: [settings_path, 'settings/.*', settings]
      each_file: '{{root}}{{settings_path}}{,/*}.py'
      unless: {file: '/(dev|local|test|ci|stag)[a-z_]*\.py$'}
      load: {part: '{{file}}'}
      set: {settings: '{{settings}}{{part}}'}
    - replace: [settings, '^[[:blank:]]*#.*\n', '']
    - when: {settings: MEDIA_ROOT}
      set: {has_volume: 'yes'}
      when: {settings: MEDIA_URL}
      set: {uploads: 'yes'}
      add: {steps: 'If uploaded files are private, remove SERVE_MEDIA from flotilla.yaml'}
    - first: [{when: {settings: sqlite}}, {when: {settings: DATABASES}, set: {has_server_database: 'yes', if_sqlite: ''}}]
      unless: has_server_database
      set: {has_volume: 'yes', has_own_database: 'yes', if_sqlite: '# '}
    - when: {command: '\buwsgi\b'}
      unset: [command, has_procfile]
      why: The Procfile's uWSGI needs a virtual environment, so Gunicorn replaces it.
    - when: {command: '\brunserver'}
      unset: [command, has_procfile]
      why: The Procfile's runserver is for development, so it is not used.
    # Outside of conditions and functions, a variable that is read without a default must exist.
    - set: {unconditional: '{{settings}}'}
      replace: [unconditional, '^(if|elif|else|try|except|def|class|for|with)\b.*\n([[:blank:])].*\n)*', '']
      each: {unconditional: '(\benviron\[|\b(env|env\.[a-z_]+|config|get_env_[a-z]+)\()[[:space:]]*["'']([A-Z][A-Z0-9_]*)["''][[:space:]]*(\)|] *[^ =]|]$|, *cast=[A-Za-z]+(\(\))?\))'}
      set: {variable: '{{3}}'}
      unless: {settings: '\b{{variable}}=\(|(setdefault\(["'']{{variable}}["''])|["'']{{variable}}["''] in '}
      add: {read: '{{variable}}'}
    - each: {unconditional: '(getenv|environ\.get)\(["'']([A-Z][A-Z0-9_]*)["'']\)\.[a-z]|int\(os\.(getenv|environ\.get)\(["'']([A-Z][A-Z0-9_]*)["'']\)\)'}
      add: {read: '{{2}}{{4}}'}
    - when: {settings: 'COMPRESS_OFFLINE *= *True'}
      set: {compress: ' && python3 {{manage}} compress --verbosity 0'}
    - set: {description: a Django project, template: django.yaml, with: ' --with django gunicorn whitenoise'}
      add: {support: flotilla_settings.py, provided: [SECRET_KEY, ALLOWED_HOSTS, DJANGO_SETTINGS_MODULE]}
      unless: process
      default: {release: 'python3 {{manage}} migrate --no-input'}
    - when: {libraries: '\b([cC]hannels|[dD]aphne|[uU]vicorn)\b'}
      unless: command
      first:
        - when: {settings: '^ASGI_APPLICATION *= *["'']([A-Za-z0-9_.]+)\.({{identifier}})["'']'}
          set: {application: '{{1}}:{{2}}'}
        - when: {wsgi: '^([A-Za-z0-9_.]+)\.wsgi$'}
          set: {package_name: '{{1}}', package_path: '{{1}}'}
          replace: [package_path, '\.', /]
          file: {'{{root}}{{package_path}}/asgi.py': 'setdefault\(["'']DJANGO_SETTINGS_MODULE'}
          set: {application: '{{package_name}}.asgi:application'}
      when: application
      set: {with: '{{with}} uvicorn websockets', command: '{{uvicorn}}'}
      add: {support: flotilla_asgi.py}
      why: It depends on Channels or an ASGI server, so Uvicorn serves its ASGI application.

# Other frameworks
- when: {language: python}
  unless: django
  set:
    description: a Python project
    template: python.yaml
    assigns: '^({{identifier}})[^=(]*=[ a-z_.]*'
    factory: '^def (create_app|make_app|get_app|create_application|get_application)\(([^,)]*=[^)]*)?\)'
  first:
    - when: {source: '\b(FastAPI|Litestar|Starlette|Quart|Sanic)\('}
      set: {framework: '{{1}}'}
      first:
        - when: {pyproject: '^\[tool\.fastapi].*\nentrypoint *= *"([A-Za-z0-9_.]+):({{identifier}})"'}
          set: {asgi: '{{2}}', file: '{{1}}'}
          replace: [file, '\.', /]
          file: '{,src/}{{file}}{,/__init__}.py'
        - file: {'{{inner}}{main,app,api,server,asgi}.py': '{{assigns}}{{framework}}\('}
          set: {asgi: '{{1}}'}
        - file: {'{{inner}}{main,app,api,server,asgi,__init__}.py': '^(app|application)\b[^=]*= *[a-z_.]*(app|application)\('}
          set: {asgi: '{{1}}'}
        - file: {'{{inner}}*.py': '{{assigns}}{{framework}}\('}
          set: {asgi: '{{1}}'}
        - file: {'{{inner}}{main,app,asgi,__init__,*}.py': '{{factory}}'}
          set: {asgi: '{{1}}()'}
        - when: {inner: .}
          file: {'*/*/{main,app}.py': '{{assigns}}{{framework}}\('}
          set: {deeper: '{{1}}'}
          unless: {file: '{{project.not_modules}}'}
          set: {asgi: '{{deeper}}'}
        - file: {'{{inner}}{main,app,api,server,asgi}.py': '{{framework}}\(.*\n(.*\n)*app *(:[^=]*)?='}
          set: {asgi: app}
      when: asgi
    - file: {'{{inner}}{index,app,main,*}.py': '{{assigns}}Dash\('}
      set: {framework: Dash, wsgi: '{{1}}.server'}
      # A Dash project with several files has its layout in index.py.
      then: [{file: {index.py: '^from app import (.*, *)?app\b'}}]
    - when: {source: '\b(Flask|APIFlask|Bottle)(\(|\):)'}
      set: {framework: '{{1}}'}
      first:
        - file: {'{wsgi,main,run,server,application}.py': '^from [a-z_.]+ import (.*, *)?(app|application) *(,|#|$)'}
          set: {wsgi: '{{2}}'}
        - file: {'{wsgi,app,main,server,application,run,*}.py': '{{assigns}}({{framework}}|create_app|make_app)\('}
          set: {wsgi: '{{1}}'}
        - file: {'{{inner}}{wsgi,__init__,app,main,*}.py': '{{assigns}}({{framework}}|create_app|make_app)\('}
          set: {wsgi: '{{1}}'}
        - file: {'{{inner}}{__init__,app,main,*}.py': '{{factory}}'}
          set: {wsgi: '{{1}}()'}
  then:
    - first: [{when: asgi, set: {module: '{{file}}'}}, {when: wsgi, set: {module: '{{file}}'}}]
      when: module
      set: {application_file: '{{module}}'}
      why: '{{module}} defines the application.'
      then:
        - when: {command: '^(python3? -m )?(flask\b[^;&]* run|fastapi dev)\b'}
          set: {is_for_development: 'yes'}
        - when: {wsgi: '', command: '^python3? +([A-Za-z0-9_/]+\.py)[^;&]*$'}
          unless: worker
          file: {'{{1}}': '\b(app|application|socketio)\.run(_server)?\('}
          set: {is_for_development: 'yes'}
        - when: is_for_development
          why: '"{{command}}" starts a server for development, and is not used.'
          unset: [command, has_procfile]
        # A program that imports the files beside it by their bare names runs from its own directory.
        - when: {module: '^(.+)/([^/]+)$'}
          unless: {'2': __init__}
          set: {app_dir: '{{1}}', app_file: '{{2}}'}
          load: {program: '{{module}}'}
          each: {program: '^(from|import) ({{identifier}})'}
          unless: {app_dir: '(^|/){{2}}$'}
          set: {imported: '{{2}}'}
          no_file: '{{imported}}{.py,/}'
          file: '{{app_dir}}/{{imported}}{.py,/*.py}'
          set: {sources: ':{{app_dir}}', module: '{{app_file}}'}
        - when: {sources: '^:src$', module: '^src/(.*)'}
          set: {in_src: '{{1}}'}
          unless: {source: '^(from|import) src\b'}
          set: {module: '{{in_src}}'}
        - replace: [module, '(/__init__)?\.py$', '']
        - replace: [module, /, .]
    - first:
        - when: command
        - when: asgi
          set: {description: 'a {{framework}} project', application: '{{module}}:{{asgi}}', with: ' --with {{framework|name}} uvicorn', command: '{{uvicorn}}'}
          add: {support: flotilla_asgi.py}
          then: [{when: {source: '\.websocket\(|WebSocketRoute\('}, set: {with: '{{with}} websockets'}}]
        - when: wsgi
          set: {description: 'a {{framework}} project', with: ' --with {{framework|name}} gunicorn', target: '{{module}}:{{wsgi}}', options: --preload --threads 8}
          then:
            - replace: [target, '.*\(\)', '"{{module}}:{{wsgi}}"']
            - when: {framework: Dash}
              set: {target: "'pkgutil:resolve_name(\"{{target}}\")'"}
            # Threads do not work once gevent has patched the standard library.
            - file: {'{{application_file}}': '\bmonkey\.patch_all\('}
              set: {options: --worker-class gevent}
            # Each connection of Socket.IO occupies a thread, unless the project has a library for coroutines.
            - when: {source: '\bSocketIO\('}
              first:
                - when: {libraries: '\b(eventlet|gevent)\b'}
                  set: {options: '--worker-class {{1}}'}
                - set: {options: --threads 100}
          set: {command: 'python3 -m gunicorn {{target}} --bind $HOST:$PORT {{options}} --keep-alive 75'}
        - file: {'{,app/,src/}{streamlit_app,app,main,Home,*}.py': '^import streamlit'}
          set:
            description: a Streamlit project
            with: ' --with streamlit'
            command: python3 -m streamlit run {{file}} --server.address $HOST --server.port $PORT --server.headless true --global.developmentMode false --server.fileWatcherType none --browser.gatherUsageStats false
            health: /_stcore/health
          why: '{{file}} imports Streamlit.'
        - when: {source: '^(import|from) gradio\b'}
          file: {'{,app/,src/}{app,main,run,*}.py': '\.launch\('}
          set: {description: a Gradio project, with: ' --with gradio', command: 'GRADIO_SERVER_NAME=$HOST GRADIO_SERVER_PORT=$PORT python3 {{file}}'}
          why: '{{file}} launches Gradio.'
          then: [{set: {program: '{{file}}'}, file: {'{{program}}': 'server_port *= *[0-9]'}, add: {steps: 'Remove server_port from {{program}}, so that Gradio listens on $PORT'}}]
          add: {writable: .gradio}
        - file: '{main.py,app.py,server.py,*_server.py,bot.py,worker.py}'
          set: {command: 'python3 {{file}}'}
          why: '{{file}} is the usual name of a program.'
          then: [{when: {file: '^(bot|worker)'}, set: {worker: 'yes'}}]
        - first: [{when: is_parent}, {when: member_of}, {set: {problem: 'no application was found. Name its command in a Procfile, as "web: COMMAND".'}}]
          set: {is_library: 'yes'}
          unset: template
    - unless: {process: '', command: 'upgrade', release: ''}
      first:
        - file: {'{,scripts/}prestart.sh': 'alembic upgrade'}
          set: {release: 'bash {{file}}', has_own_release: 'yes'}
          why: '{{file}} prepares the database before each release.'
        - when: {wsgi: '', libraries: '[fF]lask.[mM]igrate'}
          file: migrations/env.py
          # Flask has the option --app only since version 2.2.
          set: {release: 'FLASK_APP={{module}} python3 -m flask db upgrade'}
          why: Flask-Migrate migrates the database before each release.
        - when: {libraries: '[aA]lembic'}
          file: alembic.ini
          set: {release: python3 -m alembic upgrade head}
          why: Alembic migrates the database before each release.
    - when: {source: '\binstance_path\b|\bSQLAlchemy\(', framework: Flask}
      add: {writable: instance}
    - when: {source: 'sqlite[a-z+]*:///[^:"'']|sqlite3?\.connect\(|SqliteDatabase\(|sqlite://[a-z]|sqlite:///["''] *\+'}
      unless: {libraries: 'psycopg|asyncpg|pg8000|[mM]y[sS][qQ][lL]', source: '["'']DATABASE_UR[LI]["'']'}
      set: {has_volume: 'yes'}
      why: It uses SQLite, whose files are kept in a volume.

# Celery's worker and scheduler are services too. A Procfile lists its processes itself.
- when: {language: python, template: '', libraries: '[cC]elery'}
  unless: {procfile: '^[A-Za-z]', process: '', worker: ''}
  file: {'{,*/,src/*/,*/*/}{celery,celery_app,celeryapp,make_celery,worker,tasks,*}.py': '^({{identifier}})[^=(]*=[ a-z_.]*(Celery\(|extensions\["celery"])'}
  set: {tasks: '{{file}}:{{1}}', celery_file: '{{file}}'}
  replace: [tasks, '^src/|(/__init__)?\.py\b', '']
  then:
    - when: {root: '.', tasks: '^{{root}}(.*)'}
      set: {tasks: '{{1}}'}
    - replace: [tasks, /, .]
    - set: {celery: 'python3 -m celery --app {{tasks}}'}
  first:
    - unless: {libraries: '\bredis\b'}
      add: {steps: 'To run Celery''s tasks, add a broker, and a service with "listen: none" and "run: {{celery}} worker"'}
    - why: '{{celery_file}} defines the Celery application.'
      copy: {process: worker, worker: 'yes', command: '{{celery}} worker --concurrency 2', procfile: 'worker: {{celery}} worker'}
      when: {source: 'beat_schedule|BEAT_SCHEDULE|add_periodic_task'}
      copy: {process: beat, worker: 'yes', command: '{{celery}} beat --schedule $STATE_DIRECTORY/schedule', procfile: 'beat: {{celery}} beat'}

# The variables that the project reads
- when: {language: python, template: ''}
  then:
    - when: process
      unset: [release, has_own_release, application]
    # A variable that a module reads while it is imported must exist.
    - each: {source: '^[A-Za-z_][]A-Za-z0-9_.["'']* *= *(int\()?(os\.)?environ\[["'']([A-Z][A-Z0-9_]*)["'']]'}
      add: {read: '{{3}}'}
    # So must a field of Pydantic's settings that has no default.
    - each: {source: '^class .*\(BaseSettings\):\n(( .*\n)*)'}
      set: {fields: '{{1}}', prefix: ''}
      then:
        - when: {fields: 'env_prefix *= *["'']([A-Za-z0-9_]*)'}
          set: {prefix: '{{1}}'}
        - each: {fields: '^    ([A-Za-z][A-Za-z0-9_]*): ([^=]*)(=?)'}
          set: {variable: '{{prefix}}{{1}}', type: '{{2}}', has_default: '{{3}}'}
          add: {named: '{{variable|upper}}'}
          unless: {has_default: ., type: 'None|Optional|Settings|Config|[[(]$'}
          add: {read: '{{variable|upper}}'}
    - each: {source: '(environ\[|environ\.get\(|getenv\(|\benv\(|\benv\.[a-z_]+\(|\bconfig\()[[:space:]]*["'']([A-Z][A-Z0-9_]*)["'']'}
      add: {named: '{{2}}'}
    - when: {libraries: '\b[cC]elery\b'}
      unless: {source: 'amqps?://|sqs://'}
      add: {named: CELERY_BROKER_URL}
      then: [{when: {source: '(RESULT_BACKEND|backend) *= *["'']redis://'}, add: {named: CELERY_RESULT_BACKEND}}]
    - when: {command: '\brq ?worker\b'}
      add: {named: RQ_REDIS_URL}
    # The usual names for the addresses of databases get their values from those that "flotilla add" provides.
    - add: {named: '{{read}}'}
      each: {named: '(.+)'}
      set: {variable: '{{1}}', origin: '', server: '^(DJANGO_)?(POSTGRES_|POSTGRESQL_|PG|MYSQL_|DB_?|DATABASE_|SQL_)'}
      first:
        - when: {variable: '^(DATABASE_URL|(DB|REDIS)_(URL|HOST|PORT))$'}
          add: {provided: '{{variable}}'}
        - when: {django: '', variable: '^DJANGO_(SECRET_KEY|ALLOWED_HOSTS)$'}
          set: {origin: '{{1}}'}
        - when: {libraries: '\bredis\b', variable: '^(CELERY_BROKER(_URL)?|CELERY_RESULT_BACKEND|BROKER_URL|RQ_REDIS_URL|REDIS_URI)$'}
          unless: {source: 'amqps?://|sqs://'}
          set: {origin: REDIS_URL}
        - when: {libraries: '\bredis\b', variable: '^REDIS_PASSWORD$'}
          set: {origin: REDIS_URL.password}
        - when: has_volume
          unless: has_server_database
        - unless: {libraries: 'psycopg|asyncpg|pg8000|[mM]y[sS][qQ][lL]|[sS][qQ][lL]([aA]lchemy|[mM]odel)'}
        - when: {variable: '^(SQLALCHEMY_DATABASE|DATABASE|DB|POSTGRES)_UR[LI]$'}
          set: {origin: DATABASE_URL}
        - when: {variable: '{{server}}(HOST|HOSTNAME|SERVER)$'}
          set: {origin: DATABASE_URL.host}
        - when: {variable: '{{server}}PORT$'}
          set: {origin: DATABASE_URL.port}
        - when: {variable: '{{server}}(USER|USERNAME)$'}
          set: {origin: DATABASE_URL.user}
        - when: {variable: '{{server}}(PASSWORD|PASS)$'}
          set: {origin: DATABASE_URL.password}
        - when: {variable: '{{server}}(NAME|DB|DATABASE)$'}
          set: {origin: DATABASE_URL.name}
      when: {origin: .}
      add: {derived: '{{variable}}: from:{{origin}}', provided: '{{variable}}'}
    - each: {read: '(.+)'}
      set: {variable: '{{1}}'}
      first:
        - when: {variable: '^(DJANGO_|FLASK_)?DEBUG$'}
          add: {env: "{{variable}}: '0'", provided: '{{variable}}'}
        - add: {required: '{{variable}}'}
    # rules_needs.yaml generates the keys that it finds in this form.
    - each: {named: '(.+)'}
      when: {'1': SECRET}
      set: {source: "{{source}}environ['{{1}}']\n"}
    # SQLAlchemy takes the driver from the URL.
    - when: {libraries: '[sS][qQ][lL]([aA]lchemy|[mM]odel)'}
      unless: {django: '', source: '["''](postgres(ql)?|mysql)://["'']'}
      first:
        - when: {source: create_async_engine, libraries: '\b(asyncpg|psycopg)\b'}
          add: {derived: 'DATABASE_DRIVER: postgresql+{{1}}'}
        - when: {libraries: '\b(aiomysql|asyncmy|[pP]y[mM]y[sS][qQ][lL])\b'}
          add: {derived: 'DATABASE_DRIVER: mysql+{{1|name}}'}
        - unless: {libraries: psycopg2}
          when: {libraries: '\b(psycopg|pg8000)\b'}
          add: {derived: 'DATABASE_DRIVER: postgresql+{{1}}'}

- when: {language: python, template: ''}
  then:
    # The commands of a Procfile expect the programs of the packages in their PATH.
    - when: {procfile: '^[^#]*\b(gunicorn|uvicorn)\b'}
      set: {server: '{{1}}'}
      unless: {libraries: '{{server}}', with: .}
      default: {extra: ' --with {{server}}'}
    - when: {named: 'DATABASE_UR[LI]', libraries: '[sS][qQ][lL]([aA]lchemy|[mM]odel)'}
      unless: {libraries: 'psycopg|asyncpg|pg8000|[mM]y[sS][qQ][lL]', django: '', has_volume: ''}
      set: {driver: ' psycopg2-binary', database: postgres}
      add: {derived: 'DATABASE_DRIVER: postgresql+psycopg2'}
      then: [{when: {source: create_async_engine}, set: {driver: ' asyncpg'}, replace: [derived, '\+psycopg2', +asyncpg]}]
      first: [{when: {with: .}}, {when: extra}, {set: {extra: ' --with'}}]
    # Celery's transport for Redis needs a package that only celery[redis] declares.
    - when: {libraries: ['\b[cC]elery\b', '\bredis\b']}
      set: {driver: '{{driver}} packaging'}
      first: [{when: {with: .}}, {when: extra}, {set: {extra: ' --with'}}]
    - when: {libraries: '\b[uU][wW][sS][gG][iI]\b'}
      unless: {command: uwsgi, source: '^(import|from) uwsgi'}
      set: {without: ' --without uwsgi'}
    - first:
        - unless: {with: ., extra: ''}
          no_file: '{requirements.txt,requirements/,pyproject.toml,Pipfile,setup.py}'
          set: {template: plain.yaml}
        - set: {prepare_note: Collects the packages for each of these Python versions. You can remove those that no node has.}
          add:
            support: [prepare.py, sitecustomize.py]
            include: .flotilla
            bundle: '{{cd}}python3 .flotilla/prepare.py 3.11 3.12 3.13{{without}}{{with}}{{extra}}{{driver}}'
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
      set: {command: 'python3 {{manage}} collectstatic --no-input --verbosity 0{{compress}} && {{command}}'}
