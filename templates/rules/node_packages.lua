-- Node.js: the package manager, the version of Node.js, the scripts, and the order in which a workspace is built.
local data = require("data")
local host = require("host")
local modules = require("modules")
local re = require("re")
local Set = require("set")

local packages = {}

-- Returns a script as one line. A line break in it ends a command.
function packages.script(m, name)
  local script = data.get(m.package, "scripts", name)
  if type(script) ~= "string" then
    return nil
  end
  local joined = re.replace(table.concat(data.lines(script), "\n"), [[([&|;])\n|\\\n]], "%1 ")
  return (joined:gsub("\n", "; "))
end

-- Returns the first script whose name matches, and its text.
function packages.find_script(m, pattern)
  for name in data.entries(m.package, "scripts") do
    if re.has(name, "^(?:" .. pattern .. ")$") and packages.script(m, name) then
      return name, packages.script(m, name)
    end
  end
  return nil
end

function packages.names(package)
  return Set.new():extend(data.keys(package, "dependencies")):extend(data.keys(package, "devDependencies"))
end

-- Matches a pattern at the beginning of "NAME=VERSION" for each package, including those for development.
function packages.match(m, pattern)
  local lines = data.flatten(m.package, "dependencies") .. data.flatten(m.package, "devDependencies")
  return re.match(lines, "^(?:" .. pattern .. ")")
end

local function find_outer_workspace(m)
  if not m.is_top or m:find("{package-lock.json,pnpm-lock.yaml,yarn.lock,bun.lock,bun.lockb,.git}") then
    return nil
  end
  for _, dir in ipairs({ "../", "../../" }) do
    if re.has(table.concat(modules.workspace_globs(m, dir), "\n"), [[\*|]] .. re.quote(m.folder)) then
      local file = m:find(dir .. "package.json", '"workspaces"') or dir .. "pnpm-workspace.yaml"
      m:why("%s defines the workspace, whose lock file and packages are used.", file)
      return dir
    end
  end
  return nil
end

-- The lock file is at the top of a workspace, which may also be above the project.
local function locate_lock_file(m)
  local own = m.node
  own.outer_workspace = not m.workspace and not m.is_workspace and find_outer_workspace(m) or nil
  own.lock_dir, own.install_cd = "", m.cd
  if m.workspace then
    own.lock_dir, own.install_cd = m.top .. m.workspace, m.workspace:gsub("^(.+)/$", "cd %1 && ")
  elseif own.outer_workspace then
    own.lock_dir, own.install_cd = own.outer_workspace, "cd " .. own.outer_workspace .. " && "
  end
  own.in_workspace = m.workspace ~= nil or m.is_workspace
  if own.in_workspace then
    m:join_group("node " .. (m.workspace or m.dir))
  end
  own.top_package = own.lock_dir == "" and m.package or m:parse(own.lock_dir .. "package.json")
end

local NPM_OPTIONS = "--no-audit --no-fund --include=dev"

-- A lock file may have megabytes, and all members of a workspace share it.
local function read_lock_header(m, path)
  m.group.lock_header = m.group.lock_header or host.read(m.dir .. path):sub(1, 4096):gsub("\r", "")
  return m.group.lock_header
end

-- Returns the manager's name, its major version, its arguments, and the lock file. If there are several lock files,
-- "packageManager" decides. `is_exact` is true if the lock file needs that version.
local function choose_manager(m)
  local dir = m.node.lock_dir
  local named = re.match(data.text(m.node.top_package, "packageManager"), "^(npm|pnpm|yarn|bun)@")
  local function find_lock(manager, glob)
    return (not named or named == manager) and m:find(dir .. glob)
  end

  local pnpm, yarn, bun = find_lock("pnpm", "pnpm-lock.yaml"), find_lock("yarn", "yarn.lock"), find_lock("bun", "bun.lock{,b}")
  local npm = m:find(dir .. "{package-lock,npm-shrinkwrap}.json")
  if pnpm then
    local version = ({ ["5"] = "7", ["6"] = "8" })[re.match(read_lock_header(m, pnpm), [[^lockfileVersion: *["']?(\d)]])]
    return { name = "pnpm", version = version or "10", is_exact = version ~= nil, lock = pnpm,
      install = "install --frozen-lockfile --prod=false" }
  elseif yarn then
    local format = tonumber(re.match(read_lock_header(m, yarn), [[^__metadata:\n +version: (\d+)]]) or "0")
    return { name = "yarn", version = format == 0 and "1" or format <= 4 and "2" or format <= 6 and "3" or "4",
      is_exact = format > 0, lock = yarn, install = "install --frozen-lockfile --production=false" }
  elseif bun then
    return { name = "bun", version = "1", lock = bun, install = "install --frozen-lockfile" }
  elseif npm then
    -- The first format is that of npm 6, which did not install peer dependencies.
    local header = read_lock_header(m, npm)
    local is_old = re.has(header, [["dependencies"\s*:]]) and not re.has(header, [["packages"\s*:]])
    return { name = "npm", lock = npm, install = "ci " .. NPM_OPTIONS .. (is_old and " --legacy-peer-deps" or "") }
  elseif named == "yarn" or named == "bun" then
    return { name = named, version = "1", install = "install" }
  elseif named == "pnpm" or m:find(dir .. "pnpm-workspace.yaml") then
    return { name = "pnpm", version = "10", install = "install --no-frozen-lockfile --prod=false" }
  end
  return { name = "npm", install = "install --no-save " .. NPM_OPTIONS }
end

local function describe_manager(m)
  local manager, top = choose_manager(m), m.node.top_package
  if manager.lock then
    m:why("%s selects %s.", manager.lock, manager.name)
  end
  local pinned = re.match(data.text(top, "packageManager"), "^" .. manager.name .. [[@(\d+\.\d+\.\d+)]])
    or manager.name == "pnpm" and re.match(data.text(top, "engines", "pnpm"), [[^[~^]?(\d+(?:\.\d+){0,2})]])
  manager.version = pinned or manager.version
  -- Yarn 1 rejects a newer Node.js than "engines" names. Later versions keep the packages outside the project.
  local variables, download = "", manager.name
  if manager.name == "yarn" and re.has(manager.version, [[^1(?:\.|$)]]) then
    variables = "YARN_IGNORE_ENGINES=true "
  elseif manager.name == "yarn" then
    variables, download = "YARN_NODE_LINKER=node-modules ", "@yarnpkg/cli-dist"
    manager.install = manager.install:gsub("%-%-frozen.*", "--immutable")
  end
  manager.command = variables .. manager.name
  if manager.name ~= "npm" and (pinned or manager.is_exact or not host.has_program(manager.name)) then
    manager.command = ("%snpx --yes --package %s@%s %s"):format(variables, download, manager.version, manager.name)
    m:why("npx runs version %s of %s.", manager.version, manager.name)
  end
  m.node.manager, m.node.run_script = manager, manager.command .. " run"
end

-- node.sh reads the version at each deployment. Every Node.js that can run it satisfies a range such as ">=16".
local function select_node_version(m)
  local own = m.node
  local files = m:read_all(own.lock_dir .. "{.nvmrc,.node-version,.tool-versions,mise.toml}")
  local versions = re.replace(files, [[^(?:node(?:js)? *=? *"?|v)]], "") .. (data.text(own.top_package, "engines", "node") or "")
  local too_old = re.match(versions, [[^[ ~^v=]*(\d|1[0-7])(?:[. ][^|]*)?$]])
  if too_old then
    m:why("Node.js %s is too old for Flotilla, so the project runs with a newer version.", too_old)
  end
  if re.has(versions, [=[^(?:[ ~^v=]*18|[ ~^v=>]*(?:19|[2-9]\d))\b|^[ ~^v=>]*\d.*[|<]]=]) then
    local dir = m.workspace or m.dir .. own.lock_dir
    local selection = (dir ~= "" and "NODE_DIR=" .. dir .. " " or "") .. ". .flotilla/node.sh && "
    m.cd, own.install_cd = selection .. m.cd, selection .. own.install_cd
    m:why("The project names a version of Node.js, which is downloaded if this machine has another one.")
  end
end

local function build_outer_workspace(m, name)
  local manager = m.node.manager
  local commands = {
    npm = "run build --workspaces --if-present",
    pnpm = ("--filter '%s^...' run --if-present build"):format(name),
    bun = "run --filter '*' build",
    yarn = manager.install:find("immutable") and manager.version:find("^[4-9]")
      and "workspaces foreach --all --topological-dev run build",
  }
  if commands[manager.name] then
    m.build:add(m.node.install_cd .. manager.command .. " " .. commands[manager.name])
  else
    m:add_step("To build the workspace's shared packages too, run flotilla init in %s instead", m.node.lock_dir)
  end
end

-- `build_text` gets the text of the build script, and of the scripts that it runs.
local function find_build_script(m)
  local own = m.node
  for _, names in ipairs({ "heroku-postbuild", "build", "build:prod|build:production|docs:build|build:docs|compile" }) do
    own.build_name = own.build_name or packages.find_script(m, names)
  end
  if not own.build_name and re.has(packages.script(m, "prestart"), [[\b(?:tsc|babel|webpack)\b]]) then
    own.build_name = "prestart"
  end
  own.build_script = own.build_name and packages.script(m, own.build_name) or ""
  local texts = Set.new(own.build_script)
  for name in data.entries(own.build_name and m.package, "scripts") do
    local family = re.match(name, [[^([\w-]+)[\w:-]*$]])
    local runs = [=[\b(?:run|npm-run-all|yarn|pnpm|concurrently)\b.*[ "':]]=]
    if family and (name == "post" .. own.build_name
      or re.has(own.build_script, runs .. ([[(?:%s(?:[ "']|$)|%s:\*)]]):format(name, family))) then
      texts:add(packages.script(m, name))
    end
  end
  own.build_text = texts:lines()
end

-- Creates `m.node`, and adds the installation of the packages to the build.
function packages.describe(m)
  m.node = { build_variables = "", own_build = Set.new(), outputs = Set.new() }
  m.node.name = re.match(data.text(m.package, "name"), [[^[@\w./-]+$]])
  locate_lock_file(m)
  describe_manager(m)
  select_node_version(m)
  m.node.install = m.node.install_cd .. m.node.manager.command .. " " .. m.node.manager.install
  m.build:add(m.node.install)
  if m.node.outer_workspace and m.node.name then
    build_outer_workspace(m, m.node.name)
  end
  find_build_script(m)
  -- Webpack 4 uses a hash function that Node.js has disabled.
  if packages.match(m, [[(?:(?:react-scripts|webpack|@vue/cli-service|laravel-mix)=[~^]?[1-4]|]]
    .. [[(?:next|@angular/cli)=[~^]?(?:[1-9]|1[01])|(?:nuxt|gatsby|vuepress)=[~^]?[12])\.]]) then
    m.node.build_variables = "NODE_OPTIONS=--openssl-legacy-provider "
  end
end

-- Returns the build commands of `libraries` in an order in which each package follows those that it depends on.
local function order_builds(libraries)
  local commands, waiting = Set.new(), {}
  for _, m in ipairs(libraries) do
    waiting[m.node.name] = true
  end
  local function is_blocked(m)
    for _, name in ipairs(packages.names(m.package)) do
      if waiting[name] then
        return true
      end
    end
    return false
  end

  local is_cycle = false
  while next(waiting) do
    local has_progress = false
    for _, m in ipairs(libraries) do
      if waiting[m.node.name] and (is_cycle or not is_blocked(m)) then
        waiting[m.node.name], has_progress = nil, true
        commands:extend(m.node.own_build)
      end
    end
    is_cycle = not has_progress
  end
  return commands
end

-- The packages of a workspace that others depend on are built first. Without a start script, they are not services.
function packages.build_shared_packages(members)
  local needed, libraries = Set.new(), {}
  for _, m in ipairs(members) do
    needed:extend(packages.names(m.package))
  end
  for _, m in ipairs(members) do
    if m.workspace and needed:has(m.node.name) then
      libraries[#libraries + 1] = m
      if not packages.script(m, "start") and not m.site then
        m.is_library, m.command, m.problem = true, nil, nil
        if re.has(m.release, "prisma") then
          m.project.steps:add(m.path .. ' has migrations: add "prisma migrate deploy" for that directory to '
            .. '"release" in one service')
        end
      end
    end
  end
  local commands = order_builds(libraries)
  for _, m in ipairs(members) do
    m.build:extend(commands)
  end
end

return packages
