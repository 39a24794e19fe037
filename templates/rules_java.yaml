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
      add: {build: '{{build_cd}}{{maven}} --batch-mode --quiet -DskipTests{{selection}} package'}
    - set: {tool: Gradle, jars: build/libs, classes: build/classes, wrapper: gradle}
      then:
        - file: '{{top}}{{build_dir}}gradlew'
          set: {wrapper: sh gradlew}
        - when: is_top
          no_file: '{gradlew,settings.gradle,settings.gradle.kts}'
          file: '{../,../../}gradlew'
          set: {wrapper: 'sh {{file}}'}
          load: {parents: '{{file|dir}}build.gradle{,.kts}'}
      add: {build: '{{build_cd}}{{wrapper}} --quiet assemble'}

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
    - when: is_inner
      no_file: {'src/main/**/*.{java,kt,groovy}': '(void|fun) main *\('}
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
      add: {build: '{{build_cd}}{{wrapper}} --quiet installDist', include: build/install}
      why: The plugin "application" names the main class.
    - when: {pom: '^project\.packaging=war$'}
      unless: command
      set: {problem: 'the build makes a WAR file, which needs an application server. Add a Dockerfile.'}
    - set: {description: 'a {{tool}} project', template: plain.yaml}
      then:
        - when: command
          add: {include: '{{jars}}'}
        - unless: command
          set: {command: 'java -Dserver.address=$HOST -Dserver.port=$PORT -jar {{jars}}/*.jar'}
          add: {include: '{{jars}}/*.jar', steps: Check that the build makes an executable JAR}
        - when: {tool: Gradle}
          set: {ignore: ', .gradle, ''*-plain.jar'''}

- when: spring
  set: {description: a Spring Boot project, template: spring.yaml, support_dir: '', upload: .flotilla/build, arguments: ''}
  add: {support: [prepare.sh, java.sh], private_paths: /actuator}
  then:
    - unless: {is_top: ''}
      set: {upload: '.flotilla/build/{{path|name}}', target: ' .flotilla/build/{{path|name}}'}
    - when: [is_top, is_parent]
      set: {upload: .flotilla/build/top, target: ' .flotilla/build/top'}
    - first:
        - unless: command
        - when: {command: '^java (.* )?-jar [^ ]*(target|build/libs)/[^ ]*( .*)?$'}
          set: {arguments: '{{3}}'}
          add: {flags: '{{1}}'}
        - set: {template: plain.yaml}
          add: {include: '{{jars}}'}
          unset: support
    - when: {template: spring}
      add: {bundle: 'sh .flotilla/prepare.sh {{dir}}{{jars}} {{dir}}{{classes}}{{target}}'}

    - when: {settings: '^spring\.application\.name=(\$\{[^:]*:)?([A-Za-z][A-Za-z0-9_.-]*)}?$'}
      set: {name: '{{2|name}}', registered_name: '{{2}}'}
      why: 'spring.application.name is {{registered_name}}, which is also its name in the registry, logs and traces.'
    - unless: {libraries: 'starter.(web|jersey|data.rest|tomcat|jetty|undertow)|gateway|vaadin'}
      when: {libraries: '(starter.(amqp|batch|quartz|kafka)|spring.kafka|cloud.stream)'}
      set: {worker: 'yes'}
      why: 'It depends on {{1}} and on no web server, so it is a worker.'
    - when: {settings: '^logging\.file\.(name|path)=(\./)?([A-Za-z0-9_-]+)/'}
      add: {writable: '{{3}}'}

    - file: {'src/main/resources/{,config/}application*.{properties,yml,yaml}': '(context|base)-?[pP]ath|servlet\.path|^management.*server[.:]'}
      set: {management_port: 'yes'}
      why: '{{file}} can move Actuator away from /actuator, so Actuator gets a port of its own.'
    # Spring Security may reject a probe, and old versions of Spring Boot have no readiness group.
    - when: {libraries: 'starter.actuator'}
      unless: {management_port: '', worker: '', libraries: 'security|oauth2'}
      set: {health: /actuator/health/readiness, endpoints: health, versions: '{{pom}}{{gradle}}{{parents}}'}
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
      when: {folder: '.-(config-server)$'}
      default: {name: '{{1}}'}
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
      set: {has_own_database: 'yes'}
