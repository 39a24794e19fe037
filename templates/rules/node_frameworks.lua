-- Node.js: the frameworks. Each rule returns true if it applies, and the first that does decides.
local data = require("data")
local packages = require("node_packages")
local re = require("re")
local text = require("text")

local frameworks = {}

local QUOTED_PATH = [=[["'](?:\./)?([\w.][\w./-]*)["']]=]
local QUOTED_DIR = [=[["'](?:\./)?(\w[\w/-]*)["']]=]

local function builds_with(m, pattern)
  return re.match(m.node.build_text, pattern)
end

local function configured(m, pattern)
  return re.match(m.node.config, pattern)
end

local function static_site(m, description, dir)
  m.description, m.site = description, dir
  return true
end

local function single_page_site(m, description, dir)
  m.is_spa = true
  return static_site(m, description, dir)
end

-- A server that renders pages. The project's own command takes precedence.
local function page_server(m, description, command, output)
  m.description, m.is_front_end, m.command = description, true, m.command or command
  m.node.outputs:add(output)
  return true
end

local function add_build_variable(m, assignment)
  m.node.build_variables = m.node.build_variables .. assignment .. " "
end

local function next_js(m)
  if builds_with(m, "next export") or builds_with(m, "next build") and configured(m, [[output *: *["']export]]) then
    return static_site(m, "a static Next.js site", "out")
  elseif not builds_with(m, "next build") then
    return false
  end
  -- The standalone server needs Next.js 12, and has no packages for other commands.
  if not re.has(m.command, [[\b(?:node|tsx|ts-node) |&&]]) and not m.release
    and not packages.match(m, [[next=[~^]?(?:[1-9]|1[01])\.]]) then
    m.node.is_standalone_next, m.command = true, "HOSTNAME=$HOST node server.js"
    add_build_variable(m, "NEXT_PRIVATE_STANDALONE=true")
  end
  return page_server(m, "a Next.js project", "next start")
end

local function nuxt(m)
  local server = "node .output/server/index.mjs"
  if not builds_with(m, ".") then
    return false
  elseif packages.match(m, [[nuxt=[~^]?[12]\.]]) then
    return builds_with(m, "nuxt generate") and static_site(m, "a static Nuxt site", "dist")
      or page_server(m, "a Nuxt project", "nuxt start", ".nuxt")
  elseif builds_with(m, "nux[ti] generate") then
    return static_site(m, "a static Nuxt site", ".output/public")
  elseif not packages.match(m, "(?:nuxt|nitro|@solidjs/start)=") then
    return false
  elseif configured(m, [[\bpreset *:]]) then
    add_build_variable(m, "NITRO_PRESET=node-server")
  end
  m.command = re.replace(m.command, "^nux[ti] start$", server)
  return page_server(m, "a Nuxt or Nitro project", server, ".output")
end

local function static_sveltekit(m)
  if not configured(m, "@sveltejs/adapter-static") or configured(m, "@sveltejs/adapter-node") then
    return false
  end
  local dir = configured(m, [[\bpages *: *]] .. QUOTED_DIR) or "build"
  local fallback = configured(m, [[\bfallback *: *["']((?:index|200|app|fallback)\.html)]])
  if fallback then
    m.is_spa = true
    m.bundle:add(("%s{ test -f %s/index.html || cp %s/%s %s/index.html; }"):format(m.cd, dir, dir, fallback, dir))
  end
  return static_site(m, "a static SvelteKit site", dir)
end

local function sveltekit(m)
  local adapter = configured(m, "@sveltejs/adapter-(node)") or configured(m, "@sveltejs/adapter-(auto|vercel|netlify)")
  if not adapter then
    if packages.match(m, "@sveltejs/kit=") and not m.command then
      m.problem = "its SvelteKit adapter builds for another platform. Use @sveltejs/adapter-node in svelte.config.js."
      return true
    end
    return false
  end
  m:set_env("PROTOCOL_HEADER", "x-forwarded-proto")
  m:set_env("HOST_HEADER", "x-forwarded-host")
  if adapter ~= "node" then
    m.node.run_script, m.command = "node .flotilla/sveltekit.cjs env " .. m.node.run_script, nil
    m:why("Its adapter (%s) builds for another platform, so the build uses @sveltejs/adapter-node instead.", adapter)
  end
  local output = adapter == "node" and configured(m, [[\bout *: *]] .. QUOTED_DIR) or nil
  return page_server(m, "a SvelteKit project", ("node %s/index.js"):format(output or "build"), output)
end

local function astro_server(m)
  if configured(m, "@astrojs/node") then
    return page_server(m, "an Astro server", "node dist/server/entry.mjs")
  elseif configured(m, "@astrojs/(?:vercel|netlify|cloudflare)")
    and re.has(m.source, [[output *: *["'](?:server|hybrid)|prerender *= *false]]) then
    m.problem = "its Astro adapter builds a server for another platform. Run: npx astro add node"
    return true
  end
  return false
end

local function react_router(m)
  if packages.match(m, "@(?:react-router|remix-run)/dev=") and configured(m, "ssr *: *false") then
    return single_page_site(m, "a React Router application", "build/client")
  end
  local name = packages.match(m, "@(react-router|remix)(?:-run)?/serve=")
  return name and page_server(m, "a React Router or Remix server", name .. "-serve build/server/index.js")
end

local function own_command(m)
  if not m.command and packages.match(m, "(?:@react-router/dev|@remix-run/dev|@tanstack/(?:react|solid)-start)=") then
    m.problem = 'it renders pages on a server, but has no "start" script that runs one. Add that script to package.json.'
    return true
  end
  return m.command ~= nil
end

local function static_astro(m)
  return packages.match(m, "astro=") and builds_with(m, ".")
    and static_site(m, "a static Astro site", configured(m, "outDir *: *" .. QUOTED_PATH) or "dist")
end

local function angular(m)
  if not builds_with(m, [[\bng build]]) then
    return false
  end
  local settings = data.flatten((m:parse("angular.json")))
  local name = re.match(settings, [[^projects\.([\w-]+)\.]])
  local dir = re.match(settings, [[\.build\.options\.outputPath(?:\.base)?=(\w[\w/-]*)$]]) or name and "dist/" .. name or "dist"
  if packages.match(m, [[@angular/cli=[~^]?(?:[1-9]|1[01])\.]]) and re.has(m.node.build_script, "ng build$") then
    m.node.build_flags = "--prod"
  end
  if re.has(settings, [[\.build\.options\.ssr\.entry=]]) then
    if m.project:public_host() then
      m:set_env("NG_ALLOWED_HOSTS", m.project:public_host())
    end
    return page_server(m, "an Angular server", ("node %s/server/server.mjs"):format(dir))
  end
  local browser = re.match(settings, [[\.build\.options\.outputPath\.browser=([\w/-]*)$]])
    or re.has(settings, [[\.build\.builder=.*:application$]]) and "browser"
  return single_page_site(m, "an Angular application", browser and dir .. "/" .. browser or dir)
end

local function create_react_app(m)
  local tool = "(?:react-scripts|craco|react-app-rewired)"
  if not builds_with(m, tool .. [[(?: .*)? build|scripts/build\.js]])
    or not (packages.match(m, "react-(?:scripts|dev-utils)=") or builds_with(m, tool .. " build")) then
    return false
  elseif data.text(m.package, "homepage") then
    add_build_variable(m, "PUBLIC_URL=/") -- That address would become the prefix of all files.
  end
  return single_page_site(m, "a Create React App project", "build")
end

local function docusaurus(m)
  if not builds_with(m, "docusaurus build") then
    return false
  end
  local base = configured(m, [=[^ *baseUrl *: *["'](/\w[\w./-]*)["']]=])
  if base then
    m.node.build_flags = "--out-dir build" .. base
    m:add_step('Open the site at %s, which is its "baseUrl"', base)
  end
  return static_site(m, "a Docusaurus site", "build")
end

local function vitepress(m)
  local tool, root = builds_with(m, [[(vitepress|vuepress) build ?(?:\./)?(\w[\w/-]*)?]])
  if not tool then
    return false
  end
  local dir = (root ~= "" and root .. "/." or ".") .. tool
  m.node.config = m:read_all(dir .. "/config.{js,mjs,ts,mts}")
  return static_site(m, "a site that is built with " .. tool, dir .. "/dist")
end

local function eleventy(m)
  local _, dir = m:find("{.eleventy,eleventy.config}.{js,mjs,cjs}", [[^[ \t]*output: *]] .. QUOTED_DIR)
  return builds_with(m, "eleventy") and static_site(m, "an Eleventy site", dir or "_site")
end

-- A generator that needs nothing but the directory of its output.
local function generator(command, make_site, description, dir)
  return function(m)
    return builds_with(m, command) and make_site(m, description, dir)
  end
end

local function bundler(m)
  local tool = builds_with(m, [[\b(?:vite|parcel|webpack|rsbuild)\b]])
  if not tool or not m:find("{,src/,public/,app/}index.html") then
    return false
  end
  local root = configured(m, [[^[ \t]*root *: *]] .. QUOTED_DIR)
  local key, output = configured(m, [[(outDir *: *|(?:outDir|path) *: *(?:path\.)?(?:resolve|join)\(__dirname, *)]] .. QUOTED_PATH)
  local base = root and not re.has(key, "__dirname") and root .. "/" or ""
  local dir = builds_with(m, [[--(?:outDir|dist-dir)[ =](?:\./)?([\w.][\w./-]*)]]) or base .. (output or "dist")
  return single_page_site(m, "a front end that is built with " .. tool, dir)
end

local function file_server(m)
  local command = m.node.file_server
  local dir = re.match(command, [[ (?:\./)?(build|dist|out|public|_site|www)\b]])
  if dir then
    m.is_spa = re.has(command, [[ (?:-s|--single)\b]])
    return static_site(m, "a front end", dir)
  end
  m.command = command
  return command ~= nil
end

local RULES = {
  next_js,
  nuxt,
  static_sveltekit,
  sveltekit,
  astro_server,
  react_router,
  own_command,
  static_astro,
  angular,
  create_react_app,
  generator("vue-cli-service build", single_page_site, "a Vue CLI project", "dist"),
  generator("gatsby build", static_site, "a Gatsby site", "public"),
  docusaurus,
  vitepress,
  generator("hexo g", static_site, "a Hexo site", "public"),
  eleventy,
  generator("expo export", single_page_site, "an Expo application", "dist"),
  bundler,
  file_server,
}

-- Returns false if no rule applies.
function frameworks.describe(m)
  for _, rule in ipairs(RULES) do
    if rule(m) then
      return true
    end
  end
  return false
end

-- Nx derives a project's build from its configuration files, and also builds its libraries.
function frameworks.describe_nx(m)
  local own = m.node
  if not m:find(own.lock_dir .. "nx.json") or m.is_parent or re.has(own.build_text, "^(?:[^n]|n[^x])") then
    return
  end
  local settings = data.flatten((m:parse("project.json"))) .. data.flatten(m.package)
  local declared = re.match(settings, [[targets\.build\.options\.outputPath=(\w[\w./-]*)$]])
  local output = declared and own.lock_dir .. declared
    or configured(m, [[(?:outDir *:|path *: *(?:path\.)?join\(__dirname,) *]] .. QUOTED_PATH) or "dist"
  local programs = own.lock_dir .. "node_modules/.bin/"
  local has_target = own.build_name or re.has(settings, [[targets\.build\.]])
    or m:find(own.lock_dir .. "nx.json", '"plugins"')
      and m:find("{{webpack,vite,rspack,rsbuild,rollup,nuxt,remix}.config.*,tsconfig.lib.json}")
  own.nx_command, own.build_variables, own.build_name = programs .. "nx build", "NX_DAEMON=false ", nil
  if m:find("next.config.*") then
    own.build_text = "next build"
    own.nx_command = programs .. (re.has(settings, "=@nx/next:build") and "next build" or "nx build --skip-nx-cache")
  elseif re.has(settings, [[targets\.build\.executor=.*:application$]]) then
    single_page_site(m, "a front end that is built with Nx", output .. "/browser")
  elseif m:find("{,src/}index.html") then
    single_page_site(m, "a front end that is built with Nx", output)
  elseif re.has(settings, "=@nx/js:node$") then
    m.command = ("node %s/main.js"):format(output)
    m.libraries = text.trim(m.libraries .. "\n" .. packages.names(own.top_package):lines():lower())
  elseif not m.command then
    own.nx_command, m.is_library = nil, true
  elseif not has_target then
    own.nx_command = nil
  end
end

return frameworks
