# Java: the build of Maven or Gradle, the executable module, and Spring Boot.

- when: {language: java}
  set: {libraries: '{{inherited}}{{gradle}}', build_cd: ''}
  replace: [libraries, '^artifactId=.*\nscope=test$|^[[:blank:]]*(//|test[A-Z]|developmentOnly).*', '']
  load: {settings: 'src/main/resources/{,config/}{application,bootstrap}.{properties,yml,yaml}'}
  then:
    - replace: [settings, '^---\n([^-].*\n)*(spring\.config\.activate\.on-profile|spring\.profiles)=.*\n([^-].*\n)*', '']
    - when: {build_dir: '(.+)/$'}
      set: {build_cd: 'cd {{1}} && '}
  group: 'java {{build_dir}}'
  # An unpacked ZIP file may have lost a wrapper's permission to execute, so sh runs it.
  first:
    - file: pom.xml
      unless: {member_of: Gradle}
      set: {tool: Maven, jars: target, classes: target/classes, maven: mvn, maven_dir: '{{top}}{{build_dir}}'}
      then:
        - when: {is_top: '', pom: '^project\.artifactId=([A-Za-z0-9_.-]+)$'}
          set: {artifact: '{{1}}'}
          file: {'{../,../../}pom.xml': '^project\.modules\.module=(.*/)?{{folder}}/?$'}
          then:
            - file: {'{../../,../}pom.xml': '^project\.modules\.module='}
              load: {parents: '{../,../../}pom.xml'}
              set: {selection: ' --projects :{{artifact}} --also-make', maven_dir: '{{file|dir}}', build_cd: 'cd {{file|dir}} && '}
              why: '{{file}} includes this module, so the build starts there and includes the modules that it depends on.'
        - file: '{{maven_dir}}mvnw'
          set: {maven: sh mvnw}
      set: {java_build: '{{build_cd}}{{maven}} --batch-mode --quiet -DskipTests{{selection}} package'}
    - set: {tool: Gradle, jars: build/libs, classes: build/classes, wrapper: gradle}
      then:
        - file: '{{top}}{{build_dir}}gradlew'
          set: {wrapper: sh gradlew}
        - when: is_top
          no_file: '{gradlew,settings.gradle,settings.gradle.kts}'
          file: '{../,../../}gradlew'
          set: {wrapper: 'sh {{file}}'}
          load: {parents: '{{file|dir}}build.gradle{,.kts}'}
      set: {java_build: '{{build_cd}}{{wrapper}} --quiet assemble'}

# A module also has the dependencies of the modules that it depends on.
- when: {language: java}
  first:
    - when: {tool: Maven, pom: '^project\.artifactId=([A-Za-z0-9_.-]+)$'}
      set: {'project.libraries_of_{{1}}': '{{libraries}}'}
    - set: {'project.libraries_of_{{folder}}': '{{libraries}}'}
- when: {language: java}
  set: {depths: '123'}
  each: {depths: .}
  set: {direct: '{{libraries}}'}
  each: {direct: '(^artifactId=|project\(["''][A-Za-z0-9_.:-]*:)([A-Za-z0-9_.-]+)'}
  set: {shared: '{{2}}'}
  unless: {merged: '^{{shared}}$'}
  when: {'project.libraries_of_{{shared}}': '\`((.|\n)+)'}
  set: {libraries: "{{libraries}}\n{{1}}"}
  add: {merged: '{{shared}}'}

# The nodes have no build tool.
- when: {language: java}
  set: {build_tool: '^((sh|bash) )?(\./)?(mvnw?|gradlew?) '}
  then:
    - when: {command: '{{build_tool}}.*(spring-boot:run|bootRun|quarkus(:dev|Dev)|exec:java|\brun$)'}
      unset: command
      why: 'That command uses {{tool}} to start the application, so the built application runs instead.'
    - first: [{when: {command: '{{build_tool}}'}}, {when: {release: '{{build_tool}}'}}, {set: {needs_no_tool: 'yes'}}]
      unless: needs_no_tool
      set: {problem: 'its Procfile runs {{tool}}, which the nodes do not have. Use a command such as "java -jar {{jars}}/app.jar migrate".'}
    - file: {'src/main/**/*.{java,kt,groovy}': '(void|fun) main *\('}
      set: {main_file: '{{file}}'}

- when: {language: java}
  first:
    - file: {'src/main/**/*.{java,kt,groovy}': '@SpringBootApplication|SpringApplication(\.run|Builder)|runApplication<'}
      set: {spring: 'yes'}
      why: '{{file}} starts Spring Boot.'
    - when: is_parent
      set: {is_library: 'yes'}
    - when: {libraries: 'quarkus'}
      set: {description: a Quarkus project, template: plain.yaml}
      default: {command: 'java -Dquarkus.http.host=$HOST -Dquarkus.http.port=$PORT -jar {{jars}}/quarkus-app/quarkus-run.jar'}
      replace: [command, build/libs/, build/]
      add: {include: [target/quarkus-app, build/quarkus-app]}
      why: The build depends on Quarkus.
      then:
        - when: {libraries: 'smallrye.health'}
          set: {health: /q/health/ready}
          why: 'It depends on SmallRye Health, so {{health}} is its readiness probe.'
        - when: {libraries: 'registry.prometheus'}
          set: {metrics: /q/metrics}
          add: {private_paths: /q/metrics}
          why: 'It depends on the Prometheus registry of Micrometer, so {{metrics}} is scraped.'
    - when: is_inner
      unless: main_file
      set: {is_library: 'yes'}
    - when: {member_of: '', parents: 'spring(framework)?.boot'}
      unless: {pom: 'spring-boot-maven-plugin|shade|assembly', gradle: 'spring(framework)?.boot|application'}
      set: {is_library: 'yes'}
    - set: {build_files: '{{pom}}{{gradle}}{{parents}}'}
      when: {build_files: 'spring(framework)?\.boot'}
      default: {spring: 'yes'}
      why: The build uses Spring Boot.
    - when: {tool: Gradle, gradle: ['\bapplication\b', 'mainClass(Name)?[ =.set(]*["'']([A-Za-z_][A-Za-z0-9_.]*)["'']']}
      unless: command
      set: {description: a Gradle project, template: plain.yaml, ignore: ', .gradle'}
      default: {command: 'java -Dserver.address=$HOST -Dserver.port=$PORT -cp "$(echo build/install/*/lib)/*" {{2}}'}
      add: {group.tasks: 'installDist', include: build/install}
      why: The plugin "application" names the main class.
    - when: {pom: '^project\.packaging=war$'}
      unless: command
      set: {problem: 'the build makes a WAR file, which needs an application server. Add a Dockerfile.'}
    - when: {tool: Maven, main_file: '^src/main/java/([A-Za-z0-9_/]+)\.java$'}
      set: {main_class: '{{1}}', plugins: '{{pom}}{{parents}}'}
      unless: {command: '', plugins: 'shade|assembly|micronaut|vertx-maven'}
      replace: [main_class, /, .]
      then: [{when: {pom: '[mM]ain[._]?[cC]lass=([A-Za-z_][A-Za-z0-9_.]*)$'}, set: {main_class: '{{1}}'}}]
      set:
        description: a Maven project
        template: plain.yaml
        command: java -Dserver.address=$HOST -Dserver.port=$PORT -cp 'target/classes:target/dependency/*' {{main_class}}
      add: {group.tasks: 'dependency:copy-dependencies -DincludeScope=runtime', include: [target/classes, target/dependency]}
      why: 'The build makes no JAR that contains the dependencies, so {{main_class}} runs with a class path.'
    - file: 'src/main/**/*.{java,kt,groovy}'
      unless: {command: '', build_files: 'shade|shadow|assembly|micronaut|vertx-maven|[mM]ain[._-]?[cC]lass'}
      set: {problem: 'the build makes no executable JAR. Name a main class in the build, or the command in a Procfile, as "web: COMMAND".'}
    - set: {description: 'a {{tool}} project', template: plain.yaml}
      then:
        - when: command
          add: {include: '{{jars}}'}
        - unless: command
          set: {command: 'java -Dserver.address=$HOST -Dserver.port=$PORT -jar {{jars}}/*.jar'}
          add: {include: '{{jars}}/*.jar', steps: Check that the build makes an executable JAR}
          set: {ignore: ', ''original-*.jar'', ''*-sources.jar'', ''*-javadoc.jar'''}
          first:
            - when: {gradle: 'shadow'}
              replace: [command, '\*', '*-all']
              add: {group.tasks: 'shadowJar'}
            - when: {pom: 'descriptorRef=jar-with-dependencies'}
              unless: {pom: 'appendAssemblyId=false'}
              replace: [command, '\*', '*-jar-with-dependencies']
        - when: {tool: Gradle}
          set: {ignore: ', .gradle, ''*-plain.jar'''}

- when: {language: java}
  set: {java_build: '{{java_build}} {{group.tasks}}', versions: '{{pom}}{{gradle}}{{parents}}'}
  replace: [java_build, '\n', ' ']
  add: {build: '{{java_build}}'}
  when: {versions: '(properties\.(java\.version|maven\.compiler\.(release|target))=|JavaLanguageVersion\.of\(|JavaVersion\.VERSION_)(1[89]|[2-9][0-9])\b'}
  add: {steps: 'Build with JDK {{4}} or later, for example by setting JAVA_HOME. The release gets a Java runtime from that JDK'}

- when: spring
  set: {description: a Spring Boot project, template: spring.yaml, support_dir: '', upload: .flotilla/build, arguments: '', launch: -jar app.jar}
  add: {support: [prepare.sh, java.sh], private_paths: /actuator}
  then:
    - unless: {is_top: ''}
      set: {upload: '.flotilla/build/{{path|name}}', target: ' .flotilla/build/{{path|name}}'}
    - when: [is_top, is_parent]
      set: {upload: .flotilla/build/top, target: ' .flotilla/build/top'}
    - file: {'src/main/**/*.{java,kt,groovy}': '[rR]esource(Utils|\([^)]*\))?\.getFile\('}
      set: {unpack: ' --unpack', launch: -cp app $(cat main-class)}
      why: '{{file}} opens a resource as a file, so the JAR is unpacked.'
    # The release has only the JAR, unless a command of the Procfile needs other files.
    - set: {jar_command: '^java (.* )?-jar [^ ]*(target|build/libs)/[^ ]*( .*)?$', own_commands: "{{command}}\n{{release}}"}
      replace: [own_commands, '{{jar_command}}', '']
      first:
        - when: {own_commands: '[^[:space:]]'}
          set: {template: plain.yaml, upload: '{{path}}'}
          default: {command: 'java -Dserver.address=$HOST -Dserver.port=$PORT -jar {{jars}}/*.jar'}
          add: {include: '{{jars}}'}
          then: [{when: {tool: Gradle}, set: {ignore: ', .gradle, ''*-plain.jar'''}, add: {include: [build/classes, build/resources]}}]
        - add: {bundle: 'sh .flotilla/prepare.sh{{unpack}} {{dir}}{{jars}} {{dir}}{{classes}}{{target}}'}
          then:
            - when: {command: '{{jar_command}}'}
              set: {arguments: '{{3}}'}
              add: {flags: '{{1}}'}
            - when: {release: '{{jar_command}}'}
              set: {release: 'sh java.sh {{1}}{{launch}}{{3}}'}

    - file: 'src/main/resources/{,config/}application-{prod,production}.{properties,yml,yaml}'
      load: {production: '{{file}}'}
      when: {file: 'application-([a-z]+)'}
      set: {profile: '{{1}}', active: '{{settings}}'}
      replace: [active, '^spring\.profiles\.active=(dev|development|local)$', '']
      unless: {active: '^spring\.profiles\.active='}
      set: {settings: "{{production}}\n{{settings}}"}
      add: {env: 'SPRING_PROFILES_ACTIVE: {{profile}}'}
      why: 'It has the profile {{profile}}, which is activated.'
    - when: {settings: '^spring\.application\.name=(\$\{[^:]*:)?([A-Za-z][A-Za-z0-9_.-]*)}?$'}
      set: {name: '{{2|name}}', registered_name: '{{2}}'}
    - unless: {libraries: 'starter.(web|jersey|data.rest|tomcat|jetty|undertow)|gateway|vaadin|(config|admin|eureka).(starter.)?server'}
      set: {has_no_web_server: 'yes'}
      when: {libraries: '(starter.(amqp|batch|quartz|kafka)|spring.kafka|cloud.stream)'}
      set: {worker: 'yes'}
      why: 'It depends on {{1}} and on no web server, so it is a worker.'
    # Each of Spring's gRPC starters has its own property for the port.
    - when: {libraries: 'grpc.(server.)?spring.boot.starter|starter.grpc.server'}
      first:
        - when: [worker, has_procfile]
          set: {grpc_port: '0'}
        - when: has_no_web_server
          set: {protocol: h2, grpc_port: $PORT}
          unset: worker
          why: It depends on a gRPC server and on no web server, so its protocol is h2.
        - set: {grpc_port: $PORT_GRPC}
          add: {ports: grpc}
          why: It depends on a gRPC server, which gets a port of its own.
      add: {flags: '-Dspring.grpc.server.port={{grpc_port}} -Dgrpc.server.port={{grpc_port}} -Dgrpc.port={{grpc_port}}'}
    # Spring Boot does not start if it cannot open its log file.
    - first:
        - when: {settings: '^logging\.file\.(name|path)=(\./)?([A-Za-z0-9_-]+)/'}
          add: {writable: '{{3}}'}
        - when: {settings: '^logging\.file\.(name|path)=.'}
          add: {flags: -Dlogging.file.name=$STATE_DIRECTORY/spring.log}
    - file: {'src/main/resources/{logback,log4j2}*.xml': '[=>"](\./)?(logs?)/'}
      add: {writable: '{{2}}'}

    - file: {'src/main/resources/{,config/}application*.{properties,yml,yaml}': '(context|base)-?[pP]ath|servlet\.path|^management.*server[.:]'}
      unless: worker
      set: {management_port: 'yes'}
      add: {ports: management}
      why: '{{file}} can move Actuator away from /actuator, so Actuator gets a port of its own.'
    - when: {settings: '^(server\.(servlet\.)?context-?[pP]ath|spring\.webflux\.base-?[pP]ath)=((/[A-Za-z0-9_-]+)+)/?$'}
      set: {base_path: '{{3}}'}
      why: 'Its pages are below {{3}}, as {{1}} says.'
      set: {context_path: '{{3}}'}
      replace: [context_path, '/$', '']
      then: [{when: {template: plain}, add: {private_paths: '{{context_path}}/actuator'}}]
    - when: {settings: '^spring\.h2\.console\.enabled=true'}
      set: {console_path: /h2-console}
      then: [{when: {settings: '^spring\.h2\.console\.path=(/[A-Za-z0-9_/-]+)$'}, set: {console_path: '{{1}}'}}]
      add: {private_paths: '{{context_path}}{{console_path}}'}
    # Spring Security may reject a probe, and old versions of Spring Boot have no readiness group.
    - when: {libraries: 'starter.actuator'}
      unless: {management_port: '', worker: '', protocol: '', libraries: 'security|oauth2'}
      set: {health: /actuator/health/readiness, endpoints: health}
      add: {env: 'MANAGEMENT_ENDPOINT_HEALTH_PROBES_ENABLED: ''true'''}
      then:
        - when: {versions: '(starter-parent\n.*version=|boot.*[vV]ersion[ =("'']*)(1\.|2\.[012]\.)'}
          unset: health
        - when: {libraries: 'registry.prometheus'}
          set: {metrics: /actuator/prometheus, endpoints: 'health,prometheus'}
          why: 'It depends on the Prometheus registry of Micrometer, so {{metrics}} is scraped.'
        - when: health
          why: 'It depends on Actuator, so {{health}} is its readiness probe.'
        - each: {settings: '^management\.endpoints\.web\.exposure\.include=(.*)'}
          set: {exposed: '{{1}}'}
          then:
            - each: {exposed: '([a-z*-]+)'}
              unless: {'1': '^(health|prometheus)$'}
              set: {endpoints: '{{endpoints}},{{1}}'}
        - unless: {endpoints: '\*|^health$'}
          add: {env: 'MANAGEMENT_ENDPOINTS_WEB_EXPOSURE_INCLUDE: {{endpoints|yaml}}'}

    # These servers hold or show the settings of other services, with their passwords.
    - when: {libraries: 'cloud.config.server'}
      set: {is_private: 'A configuration server gives passwords to any client, so it gets no public route.', config_server: 'yes'}
      add: {flags: -Dspring.cloud.config.server.overrides.spring.cloud.config.overrideSystemProperties=false}
      then:
        - when: {folder: '.-(config-server)$'}
          default: {name: '{{1}}'}
        # Without this setting, the server is ready although it cannot read any configuration.
        - when: {settings: '^spring\.cloud\.config\.server\.git\.uri=((https?://|ssh://|git@)[^{]*)$'}
          add: {env: 'SPRING_CLOUD_CONFIG_SERVER_GIT_CLONEONSTART: ''true'''}
          why: It clones its configuration from a Git server when it starts, so the nodes must reach that server.
    - when: {libraries: 'boot.admin.(starter.)?server'}
      set: {is_private: 'Spring Boot Admin shows the settings of other services, so it gets no public route.'}
    - when: {libraries: 'eureka.server'}
      set: {is_private: 'A Eureka server lets any client register, so it gets no public route.'}
      unless: is_top
      default: {problem: 'Flotilla is the Eureka server, and the other services use it.'}
    - when: {libraries: 'starter.gateway|netflix.zuul'}
      unless: {libraries: 'starter.data.(jpa|jdbc|mongodb)'}
      set: {entry_rank: '1', entry_reason: it is the Spring Cloud gateway}

    - when: {libraries: 'eureka.client|starter.eureka\b'}
      unless: {libraries: 'eureka.server'}
      set: {registers: 'yes'}
      add:
        needs: registry:eureka
        flags:
          - -Deureka.client.service-url.defaultZone=http://$EUREKA_ADDR/eureka
          - -Deureka.instance.prefer-ip-address=true -Deureka.instance.ip-address=$HOST
          # With the client's own defaults, callers find a new instance only after up to 65 s.
          - -Deureka.client.registry-fetch-interval-seconds=5 -Dspring.cloud.loadbalancer.cache.ttl=5s
        image_env: 'SPRING_APPLICATION_JSON: ''{"eureka.client.service-url.defaultZone": "http://${EUREKA_ADDR}/eureka", "eureka.instance.prefer-ip-address": true}'''
      why: It depends on the Eureka client, so it uses the registry of Flotilla (registry:eureka).
    - when: {libraries: 'starter.consul'}
      set: {registers: 'yes'}
      add:
        needs: registry:consul
        flags:
          - -Dspring.cloud.consul.host=${CONSUL_ADDR%:*} -Dspring.cloud.consul.port=${CONSUL_ADDR##*:}
          - -Dspring.cloud.consul.discovery.query-passing=true -Dspring.cloud.consul.discovery.prefer-ip-address=true
      why: It depends on Spring Cloud Consul, so it uses the registry of Flotilla (registry:consul).
    - when: {libraries: 'starter.zookeeper'}
      set: {registers: 'yes'}
      add:
        needs: [registry:zookeeper, 'znode:/{{project.id}}']
        env:
          - 'SPRING_CLOUD_ZOOKEEPER_CONNECTSTRING: ${ZOOKEEPER_ADDR}'
          - 'SPRING_CLOUD_ZOOKEEPER_DISCOVERY_ROOT: /{{project.id}}/services'
      why: It depends on Spring Cloud ZooKeeper, so it uses the registry of Flotilla (registry:zookeeper).
    # The variables of registry:nacos, which rules_needs.yaml adds, override the usual addresses.
    - when: {libraries: 'nacos.discovery'}
      set: {registers: 'yes'}
      add: {flags: -Dspring.cloud.loadbalancer.cache.ttl=5s}
    - each: {settings: '^(spring\.cloud\.sentinel\.datasource\.[A-Za-z0-9_-]+\.nacos)\.server-?[aA]ddr='}
      add: {flags: '-D{{1}}.server-addr=$NACOS_ADDR'}
    - when: {libraries: [dubbo, nacos]}
      then:
        - when: {settings: '^dubbo\.registry\.address=nacos://[^?]*(\?[A-Za-z0-9_.=&-]+)$'}
          set: {dubbo_options: '{{1}}'}
          replace: [dubbo_options, '\b(username|password|backup)=[^&]*&?', '']
          when: {dubbo_options: '='}
          add: {env: 'DUBBO_REGISTRY_ADDRESS: nacos://${NACOS_ADDR}{{dubbo_options}}'}
        - when: {settings: '^dubbo\.registry\.address=(.+)'}
          set: {dubbo_address: '{{1}}'}
          unless: {dubbo_address: 'nacos:|^\$'}
          add: {env: 'DUBBO_REGISTRY_ADDRESS: {{dubbo_address|yaml}}'}
        - file: {'src/main/**/*.{java,kt,groovy}': '@DubboService'}
          unless: worker
          first:
            - when: has_no_web_server
              set: {protocol: tcp}
              add: {flags: -Ddubbo.protocol.port=$PORT}
            - add: {ports: dubbo, flags: -Ddubbo.protocol.port=$PORT_DUBBO}
          why: '{{file}} is a Dubbo provider, so each instance gets a port for Dubbo.'

    # Spring resolves most of its own properties only if their feature is in use.
    - each: {settings: '^([^=]*)=.*\$\{([A-Z][A-Z0-9_]*)}'}
      set: {property: '{{1}}', variable: '{{2}}'}
      first:
        - when: {property: '^spring\.'}
          unless: {property: '^spring\.(data|mail|security|rabbitmq|kafka)'}
          add: {mentioned: '{{variable}}'}
        - add: {required: '{{variable}}'}
    # With an embedded database, the application starts without a server.
    - when: {libraries: '\b(h2|hsqldb|derby)\b'}
      unless: {settings: '^spring\.datasource\.url=(.*jdbc:(postgresql|mysql|mariadb)|\$\{[A-Z_]*})'}
      set: {has_own_database: 'yes'}
      first:
        - when: {settings: '^spring\.datasource\.url=jdbc:h2:(file:)?\./([A-Za-z0-9_-]+)/'}
          set: {data_dir: '{{2}}'}
        - why: It has an embedded database, whose data is lost with each instance.

# A project that is uploaded as it is gets its Java runtime in the build's output directory.
- when: {language: java, template: plain}
  set: {runtime: '{{jars}}/flotilla', support_dir: ''}
  add: {support: [prepare.sh, java.sh], bundle: 'sh .flotilla/prepare.sh - {{dir}}{{classes}} {{dir}}{{runtime}}', include: '{{runtime}}'}
  then: [{when: {libraries: micronaut}, replace: [command, '-Dserver\.address=(.*) -Dserver', '-Dmicronaut.server.host=$HOST -Dmicronaut.server']}]
  set: {java_commands: command release}
  each: {java_commands: '([a-z]+)'}
  set: {key: '{{1}}'}
  first:
    - when: {'{{key}}': '^java (.*)'}
      set: {'{{key}}': 'sh {{runtime}}/java.sh {{1}}'}
    - when: {'{{key}}': '(.+)'}
      set: {'{{key}}': 'PATH=$PWD/{{runtime}}/vendor/bin:$PATH && {{1}}'}
