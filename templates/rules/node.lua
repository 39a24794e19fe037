-- Node.js: the production command or the static site, the build, the variables, and the release.
local data = require("data")
local frameworks = require("node_frameworks")
local packages = require("node_packages")
local re = require("re")
local Set = require("set")
local text = require("text")

local node = {}

local IN_BROWSER = [[(?:VITE|REACT_APP|NEXT_PUBLIC|VUE_APP|GATSBY|EXPO_PUBLIC)_[A-Z\d_]+]]
local MIGRATION = "(?:db:)?migrate(?::up|:latest|:deploy)?|migration:run"
local SCRIPT_DEPTH_MAX = 3

-- Each of these replaces a file watcher or a setting for development.
local PRODUCTION_FORMS = {
  { [[\bNODE_ENV=dev(?:elopment)?]], "NODE_ENV=production" },
  { [[\b(?:(?:export|set) PORT=\d+ *&& *|PORT=\d+ +)]], "" },
  { [[^.*\bnodemon .*(?:--exec|-x)[ =]+["']?([^"']*)["']?(.*)]], "%1%2" },
  { [[\bnodemon(?: --inspect[^ ]*| -L| --legacy-watch| (?:-w|--watch|-e|--ext|-i|--ignore) [^ ]+)*( [^ -][^ ]*)$]], "node%1" },
  { [[\b(?:pm2|pm2-runtime|forever)(?: start)? ([^ ]*\b(?:server|index|app|main|www)(?:\.[mc]?js)?)(?: .*|$)]], "node %1" },
  { [[\b(node|tsx|bun|bun run) (?:--watch|watch|--hot) ]], "%1 " },
  { [[\bts-node-dev(?: --respawn| --poll| --clear| --exit-child| --no-notify)*]], "ts-node" },
  { [[^([\w./-]+\.[mc]?js)$]], "node %1" },
  { [[\bnest start.*]], "node dist/main" },
  { [[^(?:cp [^&]*&& *)*node (?:\./)?\.next/standalone/.*]], "next start" },
  -- The file .env is not uploaded, and Node.js would fail without it.
  { [[ --(?:inspect[^ ]*|env-file[ =]\.env[^ ]*)]], "" },
}
local DEVELOPMENT_SERVERS = table.concat({
  [[(?:react-scripts|craco|react-app-rewired|docusaurus|expo) start|scripts/start\.js|eleventy.*--(?:serve|watch)]],
  "(?:vite|next|nuxi|astro)$|vite (?:serve|--[^ ]*)",
  "(?:ng|vue-cli-service|webpack|ember|hexo|gatsby) (?:s|serve|server|develop)",
  "(?:vite|next|nuxt|nuxi|astro|remix|react-router|vitepress|vuepress|rsbuild|vinxi|wrangler|quasar) (?:vite:)?(?:dev|preview)",
  "webpack-dev-server|parcel|live-server|lite-server|browser-sync|nodemon|concurrently|run-p|npm-run-all|turbo|lerna|nx",
}, "|")

-- A module in another language can have a package.json for its styles and scripts.
local function find_assets(m)
  if (m.python or m.go) and m.kind and packages.script(m, "build") and not m.is_parent then
    m.ignore:add("node_modules")
    m.include:add("**/static", "dist", "public")
    m:why("package.json has a build script, which runs first.")
    return true
  end
  return false
end

-- Returns the "startCommand" of Railway's settings. In a repository with several modules, its paths often start at the top.
local function find_railway_command(m)
  for _, dir in ipairs(Set.new("", m.top)) do
    local path = m:find(dir .. "railway.{toml,json}")
    local command = re.match(data.text(path and m:parse(path), "deploy", "startCommand"), ".+")
    local program, rest = re.match(not m.is_top and command or nil, [[^(node|bun|tsx) (?:\./)?]] .. re.quote(m.dir) .. "(.+)")
    local folder = re.match(command, [[^(?:node|bun|tsx) (?:\./)?([\w/-]+/)]])
    local is_for_other = re.has(command, "(?:npm|yarn)(?: run)? start$| (?:--filter|--workspace|workspace)[ =]")
      or m.is_workspace and folder
    if program or command and dir == "" and not is_for_other then
      m:why("%s names the command.", text.normalize_path(m.dir .. path))
      return program and program .. " " .. rest or command
    end
  end
  return nil
end

local function find_start_script(m)
  local name, script = packages.find_script(m, "start:prod(?:uction)?")
  if name then
    m:why('The script "%s" starts it.', name)
    return script
  elseif re.has(packages.script(m, "start"), ".") then
    return packages.script(m, "start")
  end
  script = find_railway_command(m)
  if script then
    return script
  end
  for _, other in ipairs(m.node.build_text == "" and data.keys(m.package, "scripts") or {}) do
    script = re.has(other, "^(?:dev|server?)$") and packages.script(m, other) or nil
    if re.has(script, "^(?:nodemon|node|tsx|ts-node|ts-node-dev|bun) ") then
      m:why('There is no "start" script, so the script "%s" names the server.', other)
      return script
    end
  end
  return nil
end

-- The nodes need not have a package manager, so a command has the text of each script that it runs.
local function inline_scripts(m, command)
  for _ = 1, SCRIPT_DEPTH_MAX do
    local before, name, rest = re.match(command,
      [[^(.*&& *|.*; *|[A-Z_]+=[^ ]* +)?(?:npm|yarn|pnpm|bun)(?: run| run-script)? ([\w:-]+) *(&&.*|;.*)?$]])
    local script = name and packages.script(m, name)
    command = script and before .. script .. " " .. rest or command
  end
  return re.replace(command, [[\bnpx (?:--yes )?| +$]], "")
end

local function drop_development_command(m)
  for _, form in ipairs(PRODUCTION_FORMS) do
    m.command = re.replace(m.command, form[1], form[2])
  end
  if packages.match(m, "ts-node=") then
    m.command = re.replace(m.command, [[\bnode ([^ ]*\.ts)$]], "ts-node %1")
  end
  if re.has(m.command, [[\b(?:]] .. DEVELOPMENT_SERVERS .. ")(?: |$)")
    and not re.has(m.command, [[^concurrently(?: +(?:-[^ ]*|["']node [^"']*["']))+$]]) then
    m:why('"%s" is for development, and is not used.', m.command)
    m.command = nil
  elseif m.is_workspace and re.has(m.command, [[\b(?:npm|yarn|pnpm|bun) |^cd ]]) then
    m.command = nil
  elseif re.has(m.command, "^(?:serve|http-server|sirv) ") and m.node.build_text ~= "" then
    m.node.file_server, m.command = m.command, nil
  end
end

local function find_command(m)
  m.libraries = table.concat(data.keys(m.package, "dependencies"), "\n"):lower()
  m.source = m:read_all("**/*.{js,mjs,cjs,ts,jsx,tsx,vue,svelte,astro}") .. m:read("bin/www")
  m.node.config = re.replace(m:read_all("{vite,next,nuxt,astro,svelte,react-router,vue,docusaurus,webpack}.config."
    .. "{js,mjs,cjs,ts,mts}"), [[^[ \t]*//.*]], "")
  m.command = m.command or find_start_script(m)
  -- A script that only starts the project of a folder leaves that to the folder's own rules.
  local folder = re.match(m.command, [[(?:^cd |&& cd |--prefix[ =]|--cwd |\bnode(?:mon)? )(?:\./)?([\w-]+)]])
  if folder and not m.is_parent and not m.has_procfile and data.keys(m:parse(folder .. "/package.json"), "dependencies")[1] then
    m.is_parent, m.command = true, nil
  end
  if m.node.build_name then
    m.command = re.replace(m.command, "^(?:npm run|yarn|yarn run|pnpm|pnpm run|bun run) " .. m.node.build_name .. " *&& *", "")
  end
  m.command, m.release = inline_scripts(m, m.command), inline_scripts(m, m.release)
  local compile, server = re.match(m.command, "^(tsc[^&]*[^& ]) *&& *(.*)")
  if compile then
    m.node.compile, m.command = "npx " .. compile, server
  end
  drop_development_command(m)
end

local function describe_prisma(m)
  if not packages.match(m, "prisma=") or not m:find("prisma/{schema.prisma,schema}") then
    return
  end
  -- Prisma's configuration requires the variable, although this command does not connect.
  m.node.own_build:add(m.cd .. "DATABASE_URL=postgresql://unused npx prisma generate")
  m.node.has_generated_code = true
  if not m.process and m:find("prisma/migrations") and not re.has(m.command, "prisma migrate") then
    m.release = m.release or "prisma migrate deploy"
    m.migration = data.get(m.package, "dependencies", "prisma") and "npx prisma migrate deploy" or nil
  elseif not m.process and not re.has(m.command, "prisma ") then
    m.release = m.release or "prisma db push" -- It refuses a change that would lose data.
    m:why("It has no Prisma migrations, so its schema is applied before each release.")
  end
end

-- Returns the command for a server that no script starts.
local function find_server_file(m)
  local names, has_page, is_bun = "{server,index,app,main}", m:find("index.html"), m.node.manager.name == "bun"
  local main = re.match(data.text(m.package, "main"), [[^[\w.][\w./-]*$]])
  if main and (m:find(main) or m.node.build_text ~= "" and re.has(main, [[^(?:\./)?(?:dist|build|lib)/]])) then
    m:why('package.json names %s as "main".', main)
    return "node " .. main
  end
  local script, typescript = not has_page and m:find("{,src/}" .. names .. ".{js,mjs}"), m:find("{,src/}" .. names .. ".ts")
  local listener = not script and m:find(names .. ".{js,mjs}", [[\.listen\(]])
  if listener then
    return "node " .. listener
  end
  local runner = script and "node" or typescript and (is_bun and "bun" or not has_page and packages.match(m, "(tsx|ts-node)="))
  if runner then
    m:why("%s is the usual name of a server.", script or typescript)
    return runner .. " " .. (script or typescript)
  end
  return nil
end

-- True for a member of a workspace whose "main" only exports a function, such as the handler for a cloud's functions.
local function only_exports_function(m)
  local main = m.member_of and re.match(data.text(m.package, "main"), [[^[\w.][\w./-]*$]])
  return main and m:find(main, [[^(?:module\.exports *=|export default) *(?:async )?(?:function\b|\(.*=>)]])
    and not m:find(main, [[\.listen\(|\bserve\(|require\.main|import\.meta\.main]])
end

local function describe_without_framework(m)
  local has_page = m:find("index.html")
  local bun_server = m.is_workspace and m.node.manager.name == "bun"
    and m:find("{server,index,app,main}.{js,ts}", [[\.listen\(|\bBun\.]])
  local may_serve = m.is_top or has_page or re.has(m.source, [[\.listen\(|[sS]erver?\(]]) and not only_exports_function(m)
  if not bun_server and (m.is_parent or not may_serve) then
    m.is_library = true
    return
  end
  m.command = bun_server and "bun " .. bun_server or find_server_file(m)
  if m.command then
    return
  elseif has_page and re.has(m.node.build_script, "^(?:npx )?(?:tailwindcss|@tailwindcss/cli|sass|postcss|lessc) ") then
    m.description, m.site, m.serves_sources = "a static site", ".", true
    m.include:add("**/*.css")
  elseif has_page and m.node.build_text == "" then
    m.language, m.build = nil, Set.new()
  else
    m.problem = 'no production command was found. Add a "start" script to package.json that runs the server, or a Dockerfile.'
  end
end

local function describe(m)
  m.description = "a Node.js project"
  find_command(m)
  describe_prisma(m)
  frameworks.describe_nx(m)
  if m.is_library or m.site then
    return
  elseif m.is_worker and re.has(m.node.build_text, "next build") then
    -- The build for a worker would remove the standalone server of Next.js, so it runs separately.
    m:join_group("worker " .. m.dir)
  elseif not (m.is_worker and m.command) and not frameworks.describe(m) then
    describe_without_framework(m)
  end
  -- A site that was made for a path such as /repository/ on GitHub Pages is built for the top of its own host.
  if m.site and re.has(m.node.build_script, "(?:vite|astro|vitepress) build[^&;|]*$")
    and re.has(m.node.config, [=[^[ \t]*base *:.*["']/[A-Za-z\d]]=]) then
    m.node.build_flags = "--base /"
  end
end

-- A server can serve the build output of a front end in another folder. The front end is then not a service.
local function find_served_sites(m, sites)
  if not m.command or m.site or m.is_worker or m.is_front_end then
    return
  end
  for _, site in ipairs(sites) do
    local folder = site.path:match("[^/]+$")
    local output = re.match(m.source,
      [=[\b(?:static|sendFile|root|join|resolve)\b.*["'`/]]=] .. folder .. [[["'/, ]+(build|dist|out)\b]])
    if output then
      m.is_front_end, m.builds_front_end, site.is_library, site.is_served_front_end = true, true, true, true
      m.node.served = { dir = site.dir, output = site.dir .. output }
      m:why("It serves %s, so that front end is built with it.", m.node.served.output)
      if re.has(m.node.build_text, [[\b]] .. folder .. [[\b]]) then
        m.node.served.is_in_script, m.node.build_variables = true, site.node.build_variables
      end
      m.build:add(not re.has(m.node.build_text, [[\bnpm (?:install|i|ci)\b]]) and site.node.install or nil)
    end
  end
end

local function add_own_build(m)
  local own = m.node
  -- Without this setting, npm install would rewrite the lock file.
  local variables = own.build_variables .. (re.has(own.build_text, [[\bnpm (?:install|i)\b]]) and "npm_config_save=false " or "")
  local flags = own.build_flags and (own.manager.name == "npm" and " -- " or " ") .. own.build_flags or ""
  if m.is_parent and m.is_library then
    return
  elseif own.nx_command then
    own.build_command = m.cd .. variables .. own.nx_command
  elseif own.build_name then
    own.build_command = m.cd .. variables .. own.run_script .. " " .. own.build_name .. flags
  elseif own.compile then
    own.build_command = m.cd .. own.compile
  elseif re.has(m.command, [[\bnode (?:\./)?(?:dist|build|lib|out)/]]) and packages.match(m, "typescript=")
    and m:find("tsconfig.json") then
    own.build_command = m.cd .. "npx tsc"
  end
  own.own_build:add(own.build_command)
end

-- Variables with certain prefixes are copied into the browser's files by the build.
local function find_build_variables(m)
  local inputs, defined = Set.new(), m:read_all(".env{,.production}")
  for name in re.each(m.source, [[\benv\.]] .. "(" .. IN_BROWSER .. ")") do
    inputs:add(not re.has(defined, "^" .. name .. " *=") and name or nil)
  end
  for name in re.each(m:read_all(".env{,.example,.sample}"), "^" .. IN_BROWSER) do
    m.provided:add(name)
  end
  for imported in re.each(m.source, [[import *\{([^}]*)} *from *["']\$env/static/]]) do
    for name in re.each(imported, [[[A-Z][A-Z\d_]+]]) do
      inputs:add(name)
      m.provided:add(name)
    end
  end
  if #inputs > 0 then
    m:add_step("The build of %s reads these variables, so export those that it needs before you deploy: %s", m.folder,
      text.list(inputs))
  end
end

local function find_variables(m)
  -- Auth.js reads these variables itself.
  local next_auth = data.text(m.package, "dependencies", "next-auth")
  if not m.site and (next_auth or re.has(m.libraries, "^@auth/(?:sveltekit|express)$")) then
    m.named:add("AUTH_SECRET", re.has(next_auth, [[^[~^]?[1-4]\.]]) and "NEXTAUTH_SECRET" or nil)
    m:provide("AUTH_TRUST_HOST", "true")
    if next_auth and m.project:public_host() then
      m:provide("NEXTAUTH_URL", "https://" .. m.project:public_host())
    end
  end
  for tested, demanded in re.each(m.source, [[if *\(!process\.env\.([A-Z][A-Z\d_]+)\) *\{?\s*(?:throw|process\.exit)|]]
    .. [[getOrThrow(?:<[a-z]+>)?\(["']([A-Z][A-Z\d_]+)]]) do
    m.required:add(tested .. demanded)
  end
  -- Code that computes the names of its variables, or validates them with a schema, has those names in a table.
  local has_table = re.has(m.source, [=[\benv\[[a-z]|[(= ]process\.env[,;)]]=])
  for name in re.each(has_table and m.source or nil, [=[(?:^[ \t]*|["'])((?:SESSION|JWT|COOKIE|AUTH|APP)_SECRET(?:_KEY)?)["']?[:,]]=]) do
    m.named:add(name)
  end
  -- A password alone creates no account.
  m.required:add(m.source:find("env.ADMIN_PASSWORD;", 1, true) and re.match(m.source, [[= (?:process\.)?env\.(ADMIN_USERNAME);]]) or nil)
  local standard = "^(?:" .. IN_BROWSER .. "|CI|DEBUG|PWD|TZ|PUBLIC_URL|NETLIFY|VERCEL|(?:NODE|NEXT|VERCEL|JEST|DEV|TEST)_.*)$"
  for name in re.each(m.source, [[\bprocess\.env\.([A-Z][A-Z\d_]+)(?:!? *[,;)}]|!?$| as )]]) do
    m.suspected:add(not re.has(name, standard) and name or nil)
  end
end

-- A tool for migrations records what it has applied, so it can run before each release.
local function find_migration(m)
  local name, script = packages.find_script(m, MIGRATION)
  if m.release or m.site or m.process or re.has(m.command, "migrat") then
    return
  elseif name and not re.has(script, [[\b(?:dev|reset|fresh|undo|rollback|docker|psql|mysql|sqlite3)\b]]) then
    m.release = re.replace(inline_scripts(m, script), [[ --env-file[ =]\.env[^ ]*]], "")
  elseif packages.match(m, "knex=") and m:find("knexfile.*") and m:find("{,*/,*/*/}migrations/*.{js,ts}")
    and not re.has(m.source, [[\.migrate\s*\.latest]]) then
    m.release = "knex migrate:latest"
  elseif packages.match(m, "sequelize-cli=") and m:find("{,*/,*/*/}migrations/*.{js,cjs}") and not re.has(m.source,
    [[\.sync\(|[uU]mzug]]) then
    m.release = "sequelize db:migrate"
  elseif packages.match(m, "drizzle-kit=") and m:find("drizzle.config.*") and not re.has(m.source, [[/migrator["']|CREATE TABLE]]) then
    m.release = m:find("{,*/,*/*/,*/*/*/}meta/_journal.json") and "drizzle-kit migrate" or "drizzle-kit push"
  end
  if m.release then
    m:why('"%s" migrates the database before each release.', m.release)
  end
end

-- A member of a workspace needs the packages at the top, so the whole workspace is uploaded.
local function choose_upload(m)
  local outer = m.node.outer_workspace
  local member = outer and m:find(outer .. "{,*/}" .. m.folder .. "/package.json")
  if member then
    m.below, m.upload = text.dir(member:sub(#outer + 1)), outer
  elseif m.workspace then
    m.below, m.upload = m.dir:sub(#m.workspace + 1), "./" .. m.workspace
  elseif m.node.served and not m.is_top then
    m.below, m.upload = m.dir, "."
  end
end

local function choose_included_files(m)
  local own = m.node
  m.include:add(m.below .. ".flotilla")
  local is_self_contained = m.command == "node .output/server/index.mjs" and not m.release
  local needs_no_packages = re.has(m.command, "^node ") and m.libraries == "" and not m.release
  if (own.in_workspace or own.outer_workspace) and not is_self_contained then
    m.include:add("**/node_modules", "**/dist", "**/build", "**/lib", "**/generated")
  elseif not is_self_contained and not needs_no_packages then
    m.include:add(m.below .. "node_modules")
  end
  -- A server's command need not name the directories that the build writes.
  if #own.own_build > 0 then
    local folder = re.match(own.build_text, [[(?:\bcd|--prefix) ([\w-]+)]])
    own.outputs:add("dist", "build", "public", (re.match(m.command, [[\bnode (?:\./)?(lib|out|bin|\.output)(?:/|$)]])))
    own.outputs:add(own.has_generated_code and "**/generated" or nil)
    own.outputs:extend(folder and { folder .. "/build", folder .. "/dist" } or {})
  end
  m.include:extend(own.outputs:map(function(output) return m.below .. output end)):add(own.served and own.served.output)
  if re.has(own.build_text, "next build") then
    m.include:add(m.below .. ".next")
    m.writable:add(m.below .. ".next")
  end
end

local function describe_server(m)
  m.kind = "node"
  m.helpers:add("node")
  m.bundle:add(m.cd .. "node .flotilla/prepare.cjs" .. (re.has(m.command, [[\bbun ]]) and " --bun" or ""))
  choose_upload(m)
  choose_included_files(m)
  local manager = re.match(m.command, [[\b(npm|yarn|pnpm) ]])
  if manager then
    m:add_step("The command of %s runs %s: install that program on the nodes, or name the server's own command in "
      .. '"run"', m.folder, manager)
  end
  local setup = m.below:gsub("^(.+)/$", "cd %1 && ") .. ". .flotilla/env.sh && "
  m.command, m.release = setup .. m.command, m.release and setup .. m.release
end

local function describe_release(m)
  find_build_variables(m)
  find_variables(m)
  if m.node.is_standalone_next or m:find("{Containerfile,Dockerfile}") and m.project.has_builder and not m.project.no_dockerfile then
    local migration = not m.release and not m.process and packages.find_script(m, MIGRATION)
    m.steps:add(migration and ('To migrate the database of %s before each release, set "release" to the command of the script "%s"')
      :format(m.folder, migration) or nil)
  else
    find_migration(m)
  end
  if m.site then
    m.kind, m.upload, m.is_front_end = "static", m.dir .. m.site, true
    m:why("The build writes the site to %s, and only that directory is served.", m.site)
  elseif m.node.is_standalone_next then
    m.kind, m.command = "next", ". .flotilla/env.sh && " .. m.command
    m.helpers:add("next")
    m.bundle:add(m.cd .. "node .flotilla/prepare.cjs --next")
  else
    describe_server(m)
  end
end

-- Adds the builds of shared packages, of served sites and of the module itself, in that order.
local function complete_builds(project, sites)
  local workspaces, by_dir = {}, {}
  local function has_build(m)
    return m.node and m.language
  end

  project:each(add_own_build, has_build)
  project:each(function(m)
    workspaces[m.group] = workspaces[m.group] or {}
    table.insert(workspaces[m.group], m)
  end, function(m) return has_build(m) and m.node.in_workspace end)
  project:each(function(m)
    packages.build_shared_packages(workspaces[m.group])
    workspaces[m.group] = nil
  end, function(m) return workspaces[m.group] end)
  for _, site in ipairs(sites) do
    by_dir[site.dir] = site
  end
  project:each(function(m)
    local served = m.node.served
    m.build:extend(served and not served.is_in_script and by_dir[served.dir].node.own_build or {}):extend(m.node.own_build)
  end, has_build)
end

function node.apply(project)
  local sites = {}
  project:each(packages.describe, function(m) return m.language == "node" or find_assets(m) end)
  project:each_in("node", describe)
  project:each_in("node", function(m)
    sites[#sites + 1] = re.has(m.site, [[^(?:build|dist|out)\b]]) and re.has(m.dir, [[^[\w/-]+$]]) and m or nil
  end)
  project:each_in("node", function(m) find_served_sites(m, sites) end)
  complete_builds(project, sites)
  project:each(describe_release, function(m) return m.language == "node" and not m.is_library and not m.problem end)
end

return node
