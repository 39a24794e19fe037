# Works out what each service needs, its protocol and probe, and which service is the entry point.

- when: service
  unless: [worker, site, main_package]
  then:
    - when: {source: 'grpc\.(server|aio\.server)\(|new grpc\.Server\(|\.AddGrpc\('}
      unless: {source: '\b(createServer|express|[fF]astify|Koa)\(|\b(Flask|FastAPI)\(|\.Map(Controllers|RazorPages)\(', django: ''}
      set: {protocol: h2}
      why: It starts a gRPC server and no other server, so its protocol is h2.
      then: [{when: {source: 'add_HealthServicer_to_server|Health\.service'}, set: {grpc_health: 'yes'}}]
    - when: {libraries: 'grpc.(netty|services|server)', language: java}
      unless: {libraries: 'starter.web'}
      set: {protocol: h2}
      why: It depends on a gRPC server and on no web server, so its protocol is h2.
    # Only routes of the application itself count, because a router's prefix is unknown.
    - set: {route_call: '\bapp\.(get|route)\(["'']'}
      unless: [protocol, spring]
      then:
        - when: {source: '{{route_call}}(/(readyz|healthz|health))["'']'}
          default: {health: '{{2}}'}
          why: 'It has a route for {{health}}, which is its readiness probe.'
        - when: {source: '{{route_call}}/metrics["'']', libraries: 'prom'}
          set: {metrics: /metrics}
          add: {private_paths: /metrics}
          why: It has a Prometheus client and a route for /metrics, which is scraped.

- when: service
  unless: site
  then:
    - when: {libraries: 'prom-(client|bundle)|prometheus', language: 'node|python'}
      add: {private_paths: /metrics}
    - when: {source: '(\bdest *:|UPLOADS?_(FOLDER|DIR)[A-Z]*["'']?]? *=|\bcb\(null,) *["'']((\./)?([A-Za-z0-9_-]+/)*uploads?)/?["'']'}
      unless: process
      add: {steps: '{{name}} stores uploaded files in {{3}}, which needs a volume: add one for that directory under "volumes"'}
    - when: {libraries: 'hashicorp/consul/api|\.consul=|(python|py)-consul'}
      add: {needs: registry:consul}
      why: It depends on a Consul client, which gets $CONSUL_HTTP_ADDR (registry:consul).
    - when: {libraries: 'eureka.js.client|py.eureka.client'}
      add: {needs: registry:eureka}
      why: It depends on a Eureka client, which gets $EUREKA_URL (registry:eureka).
    - when: {libraries: 'nacos.(client|config|discovery|naming|sdk|spring)|(registry|datasource).nacos|\.nacos='}
      add: {needs: registry:nacos, provided: [NACOS_ADDR, NACOS_USERNAME, NACOS_PASSWORD]}
      why: It depends on a Nacos client, which gets $NACOS_ADDR, $NACOS_USERNAME and $NACOS_PASSWORD (registry:nacos).
      then: [{unless: project.has_nacos, add: {steps: 'If the project reads its configuration from Nacos, export that and run: flotilla import nacos FILE.zip --project {{project.id}}'}}]
      set: {project.has_nacos: 'yes'}
    - when: [registers, registered_name]
      unless: {registered_name: '^[A-Za-z0-9-]*$'}
      add: {needs: 'register:{{registered_name}}'}
    - when: {template: 'python|django|node|go', source: '([mM]kdir[A-Za-z]*|makedirs|FileHandler|filename)[(:= ]+["''](\./)?(logs?|tmp)["''/]'}
      add: {writable: '{{below}}{{3}}'}
      why: 'It writes to {{3}}, so each instance gets its own copy of that directory.'
    # Without a compiler for assets, such a file may be an upload, which must not be lost with the instance.
    - when: {template: node, libraries: '\.(uglify-js|terser|clean-css|sass|less|esbuild)=', source: 'writeFileSync\((__dirname *\+ *)?["''`](\.?/)?(static|public|dist|build)/'}
      add: {writable: '{{below}}{{3}}'}
      why: 'It generates files in {{3}}, so each instance gets its own copy of that directory.'
    - when: {libraries: 'nats-io/nats\.go|\.nats=|nats-py|jnats'}
      add: {steps: '{{name}} has a NATS client: add its streams and subjects to "needs", as queue:STREAM or subject:SUBJECT'}
    - unless: has_own_database
      first:
        - when: {libraries: 'postgresql|driver/postgres|go-pg/|psycopg|asyncpg|\.(pg|postgres)=|lib/pq|jackc/pgx'}
          set: {database: postgres}
        - when: {libraries: 'mariadb'}
          set: {database: mariadb}
        - when: {libraries: '[mM]y[sS][qQ][lL]'}
          set: {database: mysql}
        - file: {prisma/schema.prisma: 'provider *= *"(postgres|mysql)'}
          set: {database: '{{1}}'}
    - when: database
      add: {'project.users_of_{{database}}': '{{name}}'}
      why: 'It uses a database ({{database}}).'
    # A connection string in a variable with another name gets the URL that "flotilla add" provides.
    - when: {database: postgres, language: go}
      unless: {source: '"(DATABASE|DB)_URL"'}
      first:
        - when: {source: '"((DB|DATABASE|POSTGRES|PG)_(URL|URI|DSN|SOURCE|CONN[A-Z_]*))"'}
          set: {url_variable: '{{1}}'}
        - when: {source: '"([A-Z][A-Z0-9_]*)", *"postgres(ql)?://'}
          set: {url_variable: '{{1}}'}
        - unset: url_variable
      then:
        - when: url_variable
          add: {env: '{{url_variable}}: postgres://app:${secret:db-password}@${DB_HOST}:${DB_PORT}/app', provided: '{{url_variable}}'}
          why: 'It reads {{url_variable}}, which gets the address of the database that flotilla add creates.'

    # Libraries for configuration put the application's prefix before the name of each variable.
    - when: {database: postgres, language: go, source: '(PrefixLookuper|SetEnvPrefix|envconfig\.Process)\("([A-Za-z][A-Za-z0-9]*)_?"'}
      set: {prefix: '{{2|upper}}'}
      when: {source: '"((DATABASE|DB)_URL)[",]'}
      set: {variable: '{{prefix}}_{{1}}'}
      add: {env: '{{variable}}: postgres://app:${secret:db-password}@${DB_HOST}:${DB_PORT}/app', provided: '{{variable}}'}
      why: 'It reads {{variable}}, which gets the address of the database that flotilla add creates.'
    - when: {database: '', language: go, source: '"((RUN|AUTO)_MIGRAT(E|IONS?)|MIGRATE_ON_START(UP)?)[",]'}
      add: {env: '{{1}}: ''true''', provided: '{{1}}'}
      why: 'It reads {{1}}, which is set so that it creates its tables.'

    # Variables such as DB_USER get the settings that "flotilla add" writes. Without a variable for the port, the
    # application needs the standard port, which only the name "db" has.
    - when: database
      unless: {language: python, spring: '', source: '\bDATABASE_URL\b'}
      set: {db_prefix: '(PROD_|PRODUCTION_)?(DB_|DATABASE_|POSTGRES_|POSTGRESQL_|PG_?|MYSQL_|TYPEORM_)'}
      then:
        - each: {source: '\b({{db_prefix}}(HOST|HOSTNAME|SERVER|PORT|USER|USERNAME|PASS|PASSWORD|NAME|DATABASE|DB|DIALECT))\b'}
          add: {db_variables: '{{1}}'}
        - when: {db_variables: ['(HOST|HOSTNAME|SERVER)$', 'PASS(WORD)?$']}
          why: 'It reads {{db_variables|list}}, which get the settings of the database that flotilla add creates.'
          each: {db_variables: '(.+)'}
          set: {variable: '{{1}}'}
          add: {provided: '{{variable}}'}
          first:
            - when: {variable: '^DB_(HOST|PORT)$', db_variables: 'PORT$'}
            - when: {variable: '(HOST|HOSTNAME|SERVER)$'}
              first: [{when: {db_variables: 'PORT$'}, add: {env: '{{variable}}: ${DB_HOST}'}}, {add: {env: '{{variable}}: db'}}]
            - when: {variable: 'PORT$'}
              add: {env: '{{variable}}: ${DB_PORT}'}
            - when: {variable: 'PASS(WORD)?$'}
              add: {env: '{{variable}}: secret:db-password'}
            - when: {variable: 'DIALECT$'}
              add: {env: '{{variable}}: {{database}}'}
            - add: {env: '{{variable}}: app'}
    - when: {libraries: '\b(io)?redis\b'}
      unless: has_own_redis
      add: {project.users_of_redis: '{{name}}'}
      why: It has a Redis client.
    - when: {libraries: '\b(mongo(db|ose)|pymongo|mongo-driver|amqp|amqplib|pika|kafka(js)?)\b'}
      unless: has_own_mongo
      add: {steps: '{{name}} depends on {{1}}: add that server to flotilla.yaml as a service with "image", or name an existing server in "env"'}

    - when: {project.config_server: '', libraries: 'starter.config|config.client'}
      unless: config_server
      set: {server: '{{project.config_server|upper}}', server_url: 'http://${{{server}}_HOST}:${{{server}}_PORT}'}
      add: {needs: '{{project.config_server}}', after: '{{project.config_server}}', provided: '{{server}}_URL'}
      why: 'It is a client of the configuration server {{project.config_server}}, and starts after it.'
      # A client must not start without its configuration, even if the import is optional.
      set: {fail_fast: 'SPRING_CLOUD_CONFIG_FAILFAST: ''true'''}
      first:
        - when: {settings: 'configserver:\$[{]{{server}}_URL[:}]'}
          add: {env: '{{fail_fast}}'}
        - when: {settings: 'configserver:\$\{([A-Z][A-Z0-9_]*)[:}]'}
          add: {env: ['{{1}}: {{server_url}}', '{{fail_fast}}'], provided: '{{1}}'}
        - when: {settings: 'optional:configserver:[^,]'}
          add: {env: ['SPRING_CONFIG_IMPORT: configserver:{{server_url}}', 'SPRING_CLOUD_CONFIG_URI: {{server_url}}']}
        - when: {settings: 'configserver:https?://(localhost|127\.0\.0\.1)'}
          default: {project.error: "{{name}} has a fixed address in spring.config.import, which no variable can override.\nChange it to: configserver:${{{server}}_URL:http://localhost:8888}"}
        - add: {env: ['SPRING_CLOUD_CONFIG_URI: {{server_url}}', '{{fail_fast}}']}

    # A variable such as CART_SERVICE_ADDR that names another service gets the address of that service.
    - set: {texts: '{{source}}{{settings}}', others: '{{project.several}}{{project.missing}}'}
      when: {others: .}
      then:
        - each: {texts: '["''.{]([A-Z][A-Z0-9_]*_(ADDR|ADDRESS|URL))\b'}
          add: {addresses: '{{1}}'}
        - each: {addresses: '^(.*)_([A-Z]+)$'}
          set: {variable: '{{1}}_{{2}}', wanted: '{{1|name}}', scheme: ''}
          unless: {provided: '^{{variable}}$'}
          replace: [wanted, '-', '-?']
          first:
            - when: {project.missing: '^({{wanted}}(-?service)?)$'}
              add: {steps: '{{name}} reads {{variable}}, but {{1}} is not deployed: add that service, and set the variable under "env"'}
            - when: {project.names: '^({{wanted}}(-?service)?)$'}
              set: {other: '{{1}}'}
              unless: {other: '^{{name}}$'}
              add: {needs: '{{other}}', callees: '{{other}}', provided: '{{variable}}'}
              why: 'It reads {{variable}}, which gets the address of {{other}}.'
              first:
                - when: {variable: '^{{other|upper}}_URL$'}
                - when: {variable: '_URL$'}
                  add: {env: '{{variable}}: http://${{{other|upper}}_HOST}:${{{other|upper}}_PORT}'}
                - add: {env: '{{variable}}: ${{{other|upper}}_HOST}:${{{other|upper}}_PORT}'}

    # The Kubernetes manifest of a service shows which switches it needs in production.
    - load: {manifest: '{{top}}{kubernetes,kubernetes-manifests,k8s}/{{name}}{,-deployment}.{yaml,yml}'}
      each: {manifest: '\.containers\.env\.name=([A-Z][A-Z0-9_]*)\n.*\.env\.value=([01]|true|false)$'}
      set: {variable: '{{1}}', value: '{{2}}'}
      when: {source: '\b{{variable}}\b'}
      unless: {env: '^{{variable}}:'}
      add: {env: '{{variable}}: ''{{value}}''', provided: '{{variable}}'}
      why: 'Its Kubernetes manifest sets {{variable}}.'

    # Keys that only the application itself uses are generated. The user stores the other required values.
    - load: {example: '.env{,.example,.sample,.template,.dist}'}
      add: {provided: [PORT, HOST, HOME, PATH, NODE_ENV, DATABASE_URL, REDIS_URL]}
      then:
        - unless: django
          each: {source: '(env\.|environ\.get\(["'']|environ\[["'']|[gG]etenv\(["''])(SECRET_KEY|(JWT|SESSION|COOKIE|AUTH|NEXTAUTH)_(SECRET|KEY|SECRET_KEY))\b'}
          set: {variable: '{{2}}'}
          add: {secrets: '{{owner}}/{{variable|name}}', env: '{{variable}}: secret:{{owner}}/{{variable|name}}', provided: '{{variable}}'}
          why: 'It reads {{variable}}, which gets a generated secret.'
        - each: {required: '(.+)'}
          set: {variable: '{{1}}', secret: '{{project.id}}/{{1|name}}'}
          unless: {provided: '^{{variable}}$', variable: '^(SPRING_DATA|EUREKA_|CONSUL_|ZOOKEEPER_)'}
          add: {env: '{{variable}}: secret:{{secret}}', provided: '{{variable}}', steps: 'Set the required variable {{variable}}: flotilla secret set {{secret}}'}
        - each: {example: '^(export )?([A-Z][A-Z0-9_]*) *='}
          add: {mentioned: '{{2}}'}
        - each: {mentioned: '(.+)'}
          unless: {provided: '^{{1}}$'}
          add: {optional: '{{1}}'}
        - when: optional
          unless: process
          add: {steps: '{{name}} may need these variables under "env": {{optional|list}}'}

- when: service
  unless: {worker: '', is_private: ''}
  add: {project.servers: '{{name}}'}
  then:
    - when: {source: '["''`](GET |POST )?/?api[/"''`]'}
      unless: site
      set: {project.has_api_routes: 'yes'}
    - unless: entry_rank
      first:
        - when: {name: '(^|-)(admin|backoffice|internal|debug|metrics|monitor(ing)?|prometheus|grafana|db|sql|kafka)(-|$)'}
          unless: {name: '^{{project.id}}$'}
          set: {entry_rank: '9', entry_reason: it is the only server}
        - when: {name: '(^|-)(gateway|proxy|nginx)$'}
          set: {entry_rank: '1', entry_reason: its name is that of a gateway}
        - when: {name: '(^|-)(front-?end|web|webapp|www|ui|client|site)$'}
          set: {entry_rank: '2', entry_reason: its name is that of a front end}
        - when: is_front_end
          set: {entry_rank: '3', entry_reason: it is the only front end}
        - when: {name: '^server$', language: go}
          unless: protocol
          set: {entry_rank: '4', entry_reason: its name is that of the main server}
        - when: {name: '(^|-)(api|app|server)$'}
          set: {entry_rank: '5', entry_reason: its name is that of the main server}
        - when: {name: '^{{project.id}}$'}
          unless: protocol
          set: {entry_rank: '6', entry_reason: it has the name of the project}
        - unless: protocol
          set: {entry_rank: '7', entry_reason: it is the only HTTP server for visitors}
        - set: {entry_rank: '8', entry_reason: it is the only server}
    - add: {'project.rank_{{entry_rank}}': '{{name}}'}

- when: is_top
  unless: project.has_entry
  set: {project.has_entry: 'yes'}
  first:
    - when: {project.entry: '', project.names: '^{{project.entry}}$'}
      set: {project.entry_reason: '--entry names it'}
    - when: project.entry
      set: {project.error: '--entry: the project has no service "{{project.entry}}". Its services are: {{project.names|list}}.'}
    - set: {ranks: '0123456789'}
      each: {ranks: '(.)'}
      unless: project.entry
      when: {'project.rank_{{1}}': '\`((.|\n)+)'}
      default: {project.entry: '{{1}}'}
  then:
    # If the services have no clear entry point, a Dockerfile at the top decides what runs.
    - when: {project.entry: '\n', project.has_builder: ''}
      unless: [project.no_dockerfile, project.is_second_run]
      file: '{Containerfile,Dockerfile}'
      set: {project.again: 'yes'}
    - when: {project.entry: '\n'}
      set: {project.error: "Several services could be the public entry point: {{project.entry|list}}.\nChoose one with: flotilla init --entry SERVICE"}

- when: {service: '', project.entry: '^{{name}}$'}
  then:
    - when: worker
      set: {project.error: '--entry: {{name}} is a worker, which has no port for a route.'}
    - first: [{when: project.host, set: {route: '{{project.host}}'}}, {set: {route: /*}}]
    - when: base_path
      unless: uses_dockerfile
      set: {route: '{{project.host}}{{base_path}}/*'}
    # Its page is verified, which needs the services that it calls.
    - add: {after: '{{callees}}'}
    - when: project.entry_reason
      set: {entry_reason: '{{project.entry_reason}}'}
    - when: project.several
      why: 'It is the entry point and gets the route, because {{entry_reason}}.'
    # The application's own address is often a variable, whose default suits only development.
    - unless: site
      each: {source: '\b((SITE|APP|PUBLIC|ROOT|EXTERNAL)_URL|SITE_ROOT)["'']?[]), |?]+(or |default=)?["'']http://(localhost|127\.0\.0\.1)(:[0-9]+)?(/?)["'']'}
      set: {variable: '{{1}}', slash: '{{6}}'}
      unless: {provided: '^{{variable}}$'}
      first:
        - when: {project.host: '^[A-Za-z0-9.-]+$'}
          add: {env: '{{variable}}: https://{{project.host}}{{slash}}'}
          why: 'It reads {{variable}}, which gets its public address.'
        - add: {steps: 'Set {{variable}} under "env" to the public address of {{name}}'}
    # A static site cannot pass on requests as its development server does, so that path gets a route to the API.
    - when: [is_front_end, project.several]
      load: {scripts: '**/*.{js,jsx,ts,tsx,vue,svelte}', dotenv: '.env{.production,,.example,.sample,.development}'}
      set:
        texts: '{{dotenv}}{{scripts}}'
        segment: '(/[A-Za-z0-9_][A-Za-z0-9_.-]*)'
        api_variable: '(VITE|REACT_APP|VUE_APP|NEXT_PUBLIC|PUBLIC)_[A-Z_]*(API|BACKEND|SERVER|BASE_URL)[A-Z_]*'
        local_address: '[ =|?]+["''`]?http://(localhost|127\.0\.0\.1):[0-9]+'
      first:
        # A front end with a server may be the only caller of the back end, unless its pages get that address.
        - unless: {site: '', scripts: '{{api_variable}}'}
        - unless: site
          file: '{,src/}{app,pages,routes,server}/api/'
        - when: {config: 'proxy *: *\{([[:space:]]*["'']\^?/(.|\n)*)'}
          then: [{set: {proxies: '{{1}}'}, each: {proxies: '["'']\^?{{segment}}[^"'']*["''] *:'}, add: {project.api_path: '{{1}}'}}]
        - when: {package: '^proxy=http'}
          add: {project.api_path: /api}
        - file: {'{,nginx/}{nginx,default}.conf': 'location +{{segment}}/? *\{[^}]*(\n[^}]*)*proxy_pass'}
          add: {project.api_path: '{{1}}'}
        - when: {texts: '\b{{api_variable}}{{local_address}}{{segment}}'}
          add: {project.api_path: '{{4}}'}
        - when: {project.has_api_routes: '', texts: '[}"''`=0-9]/api([/"''`]|$)'}
          add: {project.api_path: /api}
        - add: {steps: '{{name}} runs in the browser: give each service that it calls a "route"'}
      then:
        - when: {config: '\b(rewrite|pathRewrite) *:'}
          add: {steps: 'The development server of {{name}} rewrites paths, but the gateway passes them unchanged: serve the API at the paths that the pages call'}
        # The address of the API is compiled into the site. Its value for development shows which path it includes.
        - first:
            - when: {project.api_path: '', texts: '\b({{api_variable}}){{local_address}}([A-Za-z0-9_/-]*)'}
              set: {variable: '{{1}}', value: '{{5}}'}
              first: [{when: project.host, set: {value: 'https://{{project.host}}{{value}}'}}]
              unless: {value: '^$'}
              replace: [build, '^(.* run build)$', 'export {{variable}}={{value}} && {{1}}']
              why: 'It is built with {{variable}}={{value}}, the address of its API.'
            - when: {scripts: '\b({{api_variable}})'}
              add: {steps: '{{name}} reads {{1}} during its build: set that variable to the address of the API under "prepare"'}
            - when: {scripts: '^[^/]*[(=:] *["''`](http://localhost:[0-9]+)'}
              unless: {config: '{{1}}'}
              add: {steps: '{{name}} names {{1}} in its code, which a visitor''s browser cannot reach: use a path without a host'}

# Spring Cloud Gateway passes the paths of its routes to other services, and its discovery locator passes /NAME.
- when: service
  unless: route
  first:
    - when: is_private
      add: {project.private_paths: '/{{name}}'}
    - when: spring
      add: {project.private_paths: '/{{name}}/actuator'}
- when: {route: '', libraries: 'starter.gateway|netflix.zuul'}
  load: {central_settings: '{{top}}*/src/main/resources/{,*/}{{name}}.{properties,yml,yaml}'}
  set: {gateway_settings: '{{settings}}{{central_settings}}'}
  add: {private_paths: '{{project.private_paths}}'}
  why: It passes requests on, so its private paths include the private services and the Actuator of the other services.
  # The routes may be in Nacos, and usually have one segment.
  then: [{when: {libraries: nacos.config}, add: {private_paths: '/*/actuator'}}]
  each: {gateway_settings: '[pP]ath= *((/[A-Za-z0-9_-]+)+)/\*\*'}
  add: {private_paths: '{{1}}/actuator'}

- when: service
  unless: [route, worker, site, is_private, protocol]
  add: {project.back_ends: '{{name}}'}

- when: {project.back_ends: '^{{name}}$'}
  unless: project.has_api
  first:
    - when: {project.back_ends: '\n'}
      unless: {name: '^(api|back-?end|server)$'}
    - set: {is_api: 'yes', project.has_api: 'yes'}

- when: service
  unless: [route, worker]
  first:
    - when: is_private
      why: '{{is_private}}'
    - when: [project.api_path, is_api]
      set: {route: '{{project.api_path}}'}
      replace: [route, '(.+)', '{{project.host}}{{1}}/*']
      why: 'The pages of {{project.entry}} call it at {{project.api_path|list}}, so it gets a route for that.'
    - why: It has no route, so only the other services can call it.
