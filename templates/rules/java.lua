-- Java: the build of Maven or Gradle, and the executable module. spring.lua continues for Spring Boot.
local data = require("data")
local host = require("host")
local places = require("places")
local re = require("re")
local Set = require("set")
local spring = require("spring")
local text = require("text")
local working_copy = require("working_copy")

local java = {}

local SOURCES = "src/main/**/*.{java,kt,groovy}"
local ADDRESS = "-Dserver.address=$HOST -Dserver.port=$PORT"
local WAR_PROBLEM = "the build makes a WAR file, which needs an application server. Add a Dockerfile."
-- Tomcat 9 as one JAR. It has the packages javax.servlet, but not their successors or the rest of Java EE.
local RUNNER = "com.heroku:webapp-runner:9.0.113.0"

local function enter(dir)
  return dir == "" and "" or "cd " .. dir:gsub("/$", "") .. " && "
end

local function artifact_of(m)
  return re.match(data.text(m.pom, "artifactId"), [[^[\w.-]+$]])
end

-- Returns the directory of the Maven build that includes a project which was initialized in one of its modules.
local function find_outer_maven_build(m)
  local outermost, is_member = nil, false
  for _, dir in ipairs({ "../", "../../" }) do
    for _, member in ipairs(data.texts(m:parse(dir .. "pom.xml"), "project", "modules", "module")) do
      outermost, is_member = dir, is_member or member:match("([^/]+)/?$") == m.folder
    end
  end
  return is_member and outermost or nil
end

-- A wrapper fails without its files, which uploads and .gitignore often leave out, or with the line ends of Windows.
local function has_wrapper(m, dir, script, needed)
  return m:find(dir .. script) and host.list(m.dir .. dir, needed)[1] and not host.read(m.dir .. dir .. script):find("^[^\n]*\r")
end

-- Maven 3.10 rejects these, of which earlier versions only warned. The last declaration was the one that counted.
local function name_duplicates(m)
  for _, path in ipairs({ { "dependencies", "dependency" }, { "dependencyManagement", "dependencies", "dependency" },
    { "build", "plugins", "plugin" }, { "build", "pluginManagement", "plugins", "plugin" } }) do
    local seen = Set.new()
    for _, item in ipairs(data.list(m.pom, table.unpack(path))) do
      local name, group = data.text(item, "artifactId") or "", data.text(item, "groupId") or "org.apache.maven.plugins"
      local key = table.concat({ group, name, data.text(item, "type") or "jar", data.text(item, "classifier") }, ":")
      if seen:has(key) and text.is_safe_word(name) then
        m.project.steps:add(("In %spom.xml, keep only the last <%s> for %s under <%s>, because Maven rejects duplicates")
          :format(m.dir, path[#path], name, path[1]))
      end
      seen:add(key)
    end
  end
end

-- An unpacked ZIP file may have lost a wrapper's permission to execute, so sh runs it.
local function describe_maven(m)
  local dir, cd, selection = m.top .. m.build_dir, enter(m.build_dir), ""
  local outer = m.is_top and artifact_of(m) and find_outer_maven_build(m)
  if outer then
    dir, cd, selection = outer, "cd " .. outer .. " && ", (" --projects :%s --also-make"):format(artifact_of(m))
    m.parent_builds = data.flatten(m:parse("../pom.xml"), "project") .. data.flatten(m:parse("../../pom.xml"), "project")
    m:why("%spom.xml includes this module, so the build starts there and includes the modules that it depends on.", dir)
  end
  -- Such a profile builds the pages for production, or fills in its settings.
  local profile = re.match(m:read_all(dir .. "{,*/}pom.xml"), [[<profile>\s*<id>(prod|production)</id>]])
  selection = selection .. (profile and " -P" .. profile or "")
  local maven = has_wrapper(m, dir, "mvnw", ".mvn/wrapper/maven-wrapper.properties") and "sh mvnw" or "mvn"
  local build = ("%s%s --batch-mode --quiet -DskipTests%s package"):format(cd, maven, selection)
  return { tool = "Maven", jars = "target", classes = "target/classes", build = build }
end

local function describe_gradle(m)
  local gradle = has_wrapper(m, m.top .. m.build_dir, "gradlew", "gradle/wrapper/gradle-wrapper.jar") and "sh gradlew" or "gradle"
  local outer = m.is_top and not m:find("{gradlew,settings.gradle,settings.gradle.kts}") and m:find("{../,../../}gradlew")
  if outer then
    gradle, m.parent_builds = "sh " .. outer, m:read_all(text.dir(outer) .. "build.gradle{,.kts}")
  end
  local build = enter(m.build_dir) .. gradle .. " --quiet assemble"
  return { tool = "Gradle", jars = "build/libs", classes = "build/classes", build = build }
end

local function describe_build(m)
  m.java = m:find("pom.xml") and m.member_of ~= "the Gradle build" and describe_maven(m) or describe_gradle(m)
  m.java.build_files = data.flatten(m.pom) .. m.gradle .. m.parent_builds
  m.libraries = m.artifacts:lines() .. "\n" .. re.replace(m.gradle, [[^[ \t]*(?://|test[A-Z]|developmentOnly).*]], "")
  m.source = re.replace(m:read_all(SOURCES), [[^[ \t]*(?://|/?\*).*\n]], "")
  m:join_group("java " .. m.build_dir)
end

-- A module also has the dependencies, the code and the settings of the modules that it depends on.
local function share_libraries(project)
  local by_name = {}
  project:each_in("java", function(m)
    local siblings = m.artifacts:map(tostring)
    for name in re.each(m.libraries, [[project\(["'][\w.:-]*:([\w.-]+)]]) do
      siblings:add(name)
    end
    m.java.siblings = siblings
    by_name[m.java.tool == "Maven" and artifact_of(m) or m.folder] = { libraries = m.libraries, siblings = siblings, dir = m.dir,
      source = m.source, build = data.flatten(m.pom) .. m.gradle }
  end)
  project:each_in("java", function(m)
    local parts, reached = { m.libraries }, Set.new():extend(m.java.siblings)
    m.java.shared_builds = ""
    for _, name in ipairs(reached) do
      local other = by_name[name]
      if other and other.dir ~= m.dir then
        parts[#parts + 1] = other.libraries
        reached:extend(other.siblings)
        m.shared_dirs:add(m.dir ~= "" and other.dir ~= "" and m.top .. other.dir or nil)
        m.source, m.java.shared_builds = m.source .. other.source, m.java.shared_builds .. other.build
      end
    end
    m.libraries, m.settings = table.concat(parts, "\n"):lower(), spring.read_settings(m)
  end)
end

-- The nodes have no build tool.
local function replace_build_tool_commands(m)
  local tool = [[^(?:(?:sh|bash) )?(?:\./)?(?:mvnw?|gradlew?) ]]
  if re.has(m.command, tool .. [[.*(?:spring-boot:run|bootRun|quarkus(?::dev|Dev)|exec:java|\brun$)]]) then
    m.command = nil
    m:why("That command uses %s to start the application, so the built application runs instead.", m.java.tool)
  end
  if re.has(m.command, tool) or re.has(m.release, tool) then
    m.problem = ('its Procfile runs %s, which the nodes do not have. Use a command such as "java -jar %s/app.jar '
      .. 'migrate".'):format(m.java.tool, m.java.jars)
  end
end

local function describe_quarkus(m)
  m.description, m.kind = "a Quarkus project", "plain"
  m.command = m.command or ("java -Dquarkus.http.host=$HOST -Dquarkus.http.port=$PORT -jar %s/quarkus-app/"
    .. "quarkus-run.jar"):format(m.java.jars)
  m.command = m.command:gsub("build/libs/", "build/")
  m.include:add("target/quarkus-app", "build/quarkus-app")
  m:set_env("QUARKUS_HTTP_PROXY_PROXY_ADDRESS_FORWARDING", "true")
  m:why("The build depends on Quarkus.")
  m.data_dir = re.match(m.settings, [[^(?:%prod\.)?quarkus\.datasource\.[\w.]*url=jdbc:(?:h2|sqlite):(?:file:)?\./([\w-]+)/]])
  m.has_own_database = m.data_dir ~= nil
  for property in re.each(m.data_dir and m.settings, [[^(?:%prod\.)?(quarkus\.datasource\.(?:h2\.)?password)=]]) do
    m.own_keys:add((property:upper():gsub("%.", "_")))
  end
  if re.has(m.libraries, "smallrye.health") then
    m.health = "/q/health/ready"
    m:why("It depends on SmallRye Health, so %s is its readiness probe.", m.health)
  end
  if re.has(m.libraries, "registry.prometheus") then
    m.metrics = "/q/metrics"
    m.private_paths:add(m.metrics)
    m:why("It depends on the Prometheus registry of Micrometer, so %s is scraped.", m.metrics)
  end
end

local function describe_gradle_application(m, main_class)
  m.description, m.kind = "a Gradle project", "plain"
  m.command = ('java %s -cp "$(echo build/install/*/lib)/*" %s'):format(ADDRESS, main_class)
  m.group.tasks:add("installDist")
  m.include:add("build/install")
  m.ignore:add(".gradle")
  m:why('The plugin "application" names the main class.')
end

local function describe_class_path(m, main_class)
  main_class = re.match(data.flatten(m.pom), [[[mM]ain[._]?[cC]lass=([A-Za-z_][\w.]*)$]]) or main_class
  m.description, m.kind = "a Maven project", "plain"
  m.command = ("java %s -cp 'target/classes:target/dependency/*' %s"):format(ADDRESS, main_class)
  m.group.tasks:add("dependency:copy-dependencies -DincludeScope=runtime")
  m.include:add("target/classes", "target/dependency")
  m:why("The build makes no JAR that contains the dependencies, so %s runs with a class path.", main_class)
end

local function describe_jar(m)
  local jars, pom = m.java.jars, data.flatten(m.pom)
  m.description, m.kind = ("a %s project"):format(m.java.tool), "plain"
  if m.command then
    m.include:add(jars)
  else
    local suffix = ""
    if m.gradle:find("shadow") then
      suffix = "-all"
      m.group.tasks:add("shadowJar")
    elseif re.has(pom, "descriptorRef=jar-with-dependencies") and not re.has(pom, "appendAssemblyId=false") then
      suffix = "-jar-with-dependencies"
    end
    m.command = ("java %s -jar %s/*%s.jar"):format(ADDRESS, jars, suffix)
    m.include:add(jars .. "/*.jar")
    m.ignore:add("original-*.jar", "*-sources.jar", "*-javadoc.jar")
    if not re.has(pom, [[\.transformer\..*mainClass=]]) or re.has(pom, "shadedArtifactAttached=true") then
      m:add_step("Check that the build makes an executable JAR")
    end
  end
  if m.java.tool == "Gradle" then
    m.ignore = Set.new(".gradle", "*-plain.jar")
  end
end

-- Such applications often store uploads among their pages, so Tomcat serves the unpacked files.
local function describe_war(m)
  if m.java.tool ~= "Maven" or not m:find("src/main/webapp/**/*") or re.has(m.libraries, "(?:javaee|jakartaee).(?:web.)?api")
    or re.has(m.source, [[import jakarta\.servlet]]) then
    m.problem = WAR_PROBLEM
    return
  end
  m.description, m.kind = "a Maven project", "plain"
  m.java.after_build = { ("%smvn --batch-mode --quiet --non-recursive dependency:copy -Dartifact=%s -Dmdep.stripVersion "
    .. "-DoutputDirectory=target"):format(m.cd, RUNNER),
    m.cd .. 'rm -rf target/webapp && mkdir target/webapp && cd target/webapp && jar -xf "$(ls -t ../*.war | head -n 1)"' }
  m.command = "java -jar target/webapp-runner.jar --port $PORT -Aaddress=$HOST --temp-directory $STATE_DIRECTORY/tomcat "
    .. (m.project:public_host() and "--proxy-base-url https://" .. m.project.host .. " " or "") .. "target/webapp"
  m.include:add("target/webapp", "target/webapp-runner.jar")
  if m.source:find("getRealPath(", 1, true) and not working_copy.creates_files(m) then
    m:add_step('If %s stores uploads among its pages, add a volume for that directory of target/webapp under "volumes"', m.folder)
  end
  m:why("The build makes a WAR file, so the release includes Tomcat.")
end

local function makes_war(m)
  return data.text(m.pom, "packaging") == "war" or re.has(m.gradle, [=[(?:\bid|\bplugin:)[ (]*["']war["']|^[ \t]*war$]=])
end

-- Without Spring Boot's plugin, a Maven build makes a JAR that may lack the dependencies, or expect them beside it.
local function complete_spring_build(m)
  if m.java.tool ~= "Maven" or re.has(m.java.build_files, "spring-boot-maven-plugin") then
    return
  end
  local declared = re.match(data.flatten(m.pom), [[\.mainClass=([A-Za-z_][\w.]*)$]])
  if data.text(m.pom, "parent", "artifactId") == "spring-boot-starter-parent" and not (m.member_of or m.is_parent or declared) then
    m.group.tasks:add("spring-boot:repackage")
  elseif makes_war(m) then
    m.problem = declared and not m.command and WAR_PROBLEM or nil
  else
    m.java.main_class = declared
    m.group.tasks:add(declared and not m.command
      and "dependency:copy-dependencies -DincludeScope=runtime -DexcludeArtifactIds=spring-boot-devtools" or nil)
  end
end

local function describe_without_framework(m, main_file)
  local gradle_main = m.java.tool == "Gradle" and re.has(m.gradle, [[\bapplication\b]])
    and re.match(m.gradle, [=[mainClass(?:Name)?[ =.set(]*["']([A-Za-z_][\w.]*)["']]=])
  local maven_main = m.java.tool == "Maven" and re.match(main_file, [[^src/main/java/([\w/]+)\.java$]])
  local build_files = m.java.build_files
  if m.command then
    describe_jar(m)
  elseif gradle_main then
    describe_gradle_application(m, gradle_main)
  elseif makes_war(m) then
    describe_war(m)
  elseif maven_main and not re.has(build_files, "shade|assembly|micronaut|vertx-maven") then
    describe_class_path(m, (maven_main:gsub("/", ".")))
  elseif m:find(SOURCES) and not re.has(build_files, "shade|shadow|assembly|micronaut|vertx-maven|[mM]ain[._-]?[cC]lass") then
    m.problem = "the build makes no executable JAR. Name a main class in the build, or the command in a Procfile, as "
      .. '"web: COMMAND".'
  else
    describe_jar(m)
  end
end

local function detect_application(m)
  replace_build_tool_commands(m)
  local main_file = m:find(SOURCES, [[(?:void|fun) main *\(]])
  local spring_file = m:find(SOURCES, [[@SpringBootApplication|SpringApplication(?:\.run|Builder)|runApplication<]])
  local is_spring_library = m.member_of and re.has(m.parent_builds, "spring(?:framework)?.boot")
    and not re.has(data.flatten(m.pom), "spring-boot-maven-plugin|shade|assembly")
    and not re.has(m.gradle, "spring(?:framework)?.boot|application")
  if spring_file then
    m.spring = {}
    m:why("%s starts Spring Boot.", spring_file)
    complete_spring_build(m)
  elseif re.has(m.libraries, "quarkus") and not m.is_parent then
    describe_quarkus(m)
  elseif makes_war(m) and not (m.is_top or m.is_parent or main_file) then
    describe_war(m)
  elseif m.is_parent or not (m.is_top or main_file) or is_spring_library then
    m.is_library = true
  elseif re.has(m.java.build_files, [[spring(?:framework)?\.boot]]) then
    m.spring = {}
    m:why("The build uses Spring Boot.")
  else
    describe_without_framework(m, main_file)
  end
end

-- Old libraries, and plugins of the compiler such as Lombok, fail with a later JDK than the one that they were made for.
function java.name_requirements(m)
  for _, member in ipairs(m.project.modules) do
    if member.java and member.build_dir == m.build_dir then
      name_duplicates(member)
    end
  end
  local builds = data.flatten(m.pom) .. m.gradle .. m.parent_builds
  local version = re.match(builds, [[(?:properties\.(?:j(?:ava|dk)[.-]version|maven\.compiler\.(?:release|target|source))=|]]
    .. [[configuration\.(?:release|target)=|JavaLanguageVersion\.of\(|JavaVersion\.VERSION_|sourceCompatibility[ ='"]+)(?:1[._])?(\d+)\b]])
  version = tonumber(version or re.has(spring.find_version(m), [[^[12]\.]]) and 8 or 0)
  if version > 0 and (version < 17 or re.has(m.libraries .. builds .. m.java.shared_builds, "lombok|kotlin")) then
    m.project.steps:add(("Install JDK %d and set JAVA_HOME to it, because the project may not build or run with a later one")
      :format(version <= 8 and 8 or version <= 11 and 11 or version))
  elseif version > 17 then
    m.project.steps:add(("Build with JDK %d or later, for example by setting JAVA_HOME. The release gets a Java runtime from that JDK")
      :format(version))
  end
end

local function add_build(m)
  m.build:add(table.concat({ m.java.build, table.unpack(m.group.tasks) }, " ")):extend(m.java.after_build or {})
end

-- A project that is uploaded as it is gets its Java runtime in the build's output directory.
local function add_runtime(m)
  local runtime = m.java.jars .. "/flotilla"
  local function with_runtime(command)
    local arguments = re.match(command, "^java (.*)")
    return arguments and ("sh %s/java.sh %s"):format(runtime, arguments)
      or command and ("PATH=$PWD/%s/vendor/bin:$PATH && %s"):format(runtime, command)
  end

  for _, place in ipairs(places.find(m, [[(?:\.start|\bport|\bInetSocketAddress|\bnew Server|\.listen)\((\d{2,5})\)]])) do
    places.ask_to_replace(m, place, 'Integer.parseInt(System.getenv("PORT"))')
  end
  -- A build may assemble its output in a directory that Git ignores.
  for paths in re.each(m.has_procfile and m.command or nil, [[ (?:-cp|-classpath|--class-path|-jar) +["']?([^ "']+)]]) do
    for dir in re.each(paths, [[(?:^|:)(?:\./)?(\w[\w.-]*)(?:/|:|$)]]) do
      m.include:add(dir)
    end
  end
  m.helpers:add("java")
  m.bundle:add(("sh .flotilla/prepare.sh - %s%s %s%s"):format(m.dir, m.java.classes, m.dir, runtime))
  m.include:add(runtime)
  if re.has(m.libraries, "micronaut") then
    m.command = re.replace(m.command, [[-Dserver\.address=.* -Dserver]], "-Dmicronaut.server.host=$HOST -Dmicronaut.server")
  end
  m.command, m.release = with_runtime(m.command), with_runtime(m.release)
  -- The helper for a copy on a volume is at the top of the repository.
  if not m.is_top and (working_copy.creates_files(m) or re.has(m.libraries, "sqlite")) then
    m.upload, m.command, m.release = ".", m.cd .. m.command, m.release and m.cd .. m.release
    m.include = m.include:map(function(path) return m.dir .. path end)
    m.data_dir = m.data_dir and m.dir .. m.data_dir
  end
end

function java.apply(project)
  project:each_in("java", describe_build)
  share_libraries(project)
  project:each_in("java", detect_application)
  project:each_in("java", add_build)
  project:each(spring.describe, function(m) return m.spring end)
  project:each(add_runtime, function(m) return m.java and m.kind == "plain" end)
end

return java
