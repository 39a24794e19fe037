-- A front end is a part of the server that embeds it, receives its output, or names its output in the source.
local data = require("data")
local re = require("re")
local Set = require("set")
local text = require("text")

local front_ends = {}

-- Its .env may name the development address of that server, which is the site's own origin in production.
local function build_for_own_origin(m)
  local build = m.build
  local variable = [[^((?:VITE|REACT_APP|VUE_APP)_[A-Z\d_]*)=["']?http://(?:localhost|127\.0\.0\.1):\d+(/[\w/-]*)?["']?$]]
  for name, path in re.each(not m:find(".env.production") and m:read(".env") or nil, variable) do
    build = build:map(function(command)
      local runs_script = text.starts_with(command, m.cd) and command:find(" run ", #m.cd + 1, true)
      return runs_script and ("%s%s=%s %s"):format(m.cd, name, path, command:sub(#m.cd + 1)) or command
    end)
  end
  return build
end

-- Matches a path in source code, where its parts may be separate arguments.
local function path_pattern(path)
  return re.quote(path):gsub("/", [[["', /]+]]) .. [[\b]]
end

local function is_within(path, dir)
  return text.starts_with(path .. "/", dir .. "/")
end

-- The output is outside of the server's directory, so the release is the whole repository.
local function upload_repository(m, output)
  m.upload, m.below, m.command, m.release = ".", m.dir, m.cd .. m.command, m.release and m.cd .. m.release
  m.ignore = m.ignore:map(function(pattern) return pattern:gsub("^/", "/" .. m.dir) end)
  m.writable = m.writable:map(function(dir) return m.dir .. dir end)
  m.include = m.include:map(function(dir) return dir == ".flotilla" and m.dir .. dir or dir end):add(output)
end

local function serves(m, front_end)
  local output = front_end.output
  local inner = text.starts_with(output, m.dir) and output:sub(#m.dir + 1):match("^[^.].*")
  if inner then
    local is_delivered = front_end.path ~= "." and output:find("/") and not text.starts_with(output, front_end.path .. "/")
    if is_delivered or not m.java and re.has(m.source, path_pattern(inner)) then
      m.include:add(m.below .. inner)
      return true
    end
  elseif m.kind == "python" and m.dir:find("^[^/]+/$") and re.has(output, [[^[\w/-]+$]])
    and re.has(m.source, [[(?:\.\.|\.parent|parents\[\d]|_DIR|_ROOT)["', /]+]] .. path_pattern(output)) then
    upload_repository(m, output)
    return true
  end
  return false
end

-- Returns the end of a sentence if the module uses the front end, and the directory to which its output is copied.
local function find_use(m, front_end, outputs)
  local embeds = m.go and m.go.embeds or Set.new()
  for _, embedded in ipairs(embeds) do
    if is_within(embedded, front_end.path) or is_within(embedded, front_end.output) then
      return "embeds it"
    end
  end
  if not front_end.is_site then
    return nil
  elseif serves(m, front_end) then
    return "serves it"
  end
  -- A Makefile often copies the output to the directory that Go embeds.
  for _, embedded in ipairs(embeds) do
    local dir = re.match(embedded:sub(#m.dir + 1), "^(?:.*/)?(?:dist|build|public|static|web|www|ui|frontend|assets)$")
    if dir and not outputs:has(embedded) and (not m:find(dir .. "/*") or re.has(dir, "(?:dist|build)$")) then
      return "embeds it from " .. dir, embedded
    end
  end
  return nil
end

-- `outputs` has the directories that all front ends write.
local function attach(m, front_end, outputs)
  local use, copy_to = find_use(m, front_end, outputs)
  if not use then
    return
  end
  front_end.is_served, m.builds_front_end = true, true
  m:why("The front end in %s is built first, because this service %s.", front_end.path, use)
  local scripts = (data.text(m.package, "scripts", "build") or "") .. "\n" .. (data.text(m.package, "scripts", "heroku-postbuild") or "")
  if not re.has(scripts, [[\b]] .. re.quote(front_end.path) .. [[\b]]) then
    m.build:extend(front_end.build)
  end
  m.build:add(copy_to and ("mkdir -p %s && cp -R %s/. %s"):format(copy_to, front_end.output, copy_to))
  m.ignore:add((m.go or m.python) and "node_modules" or nil)
end

-- Returns the front ends, and the directories that they write.
local function list_front_ends(project)
  local all, outputs = {}, Set.new()
  project:each_in("node", function(m)
    local output = m.site and text.normalize_path(m.dir .. m.site) or m.is_library and m.dir
    if m.node.build_command and not m.process and not m.is_workspace and output and output ~= "" then
      all[#all + 1] = { path = m.path, output = output:gsub("/$", ""), is_site = not output:find("/$"),
        build = build_for_own_origin(m) }
      outputs:add(all[#all].output)
    end
  end)
  return all, outputs
end

-- For a Go service of a Compose file. Its Dockerfile may only copy the binary, and each front end may be a service too.
function front_ends.attach_embedded(m)
  local all, outputs = list_front_ends(m.project)
  for _, front_end in ipairs(all) do
    attach(m, front_end, outputs)
  end
end

-- Beside a server, such a site is the project's own manual, which those who host the server do not need.
local function omit_manuals(project)
  local has_server = false
  project:each(function(m) has_server = has_server or m.kind ~= nil and not m.site and not m.problem end)
  project:each(function(m)
    m.is_library, m.is_served_front_end, m.kind = true, true, nil
    project.notes:add(("%s has documentation, and is not deployed. To deploy it separately, run: flotilla init %s"):format(m.path, m.path))
  end, function(m)
    return has_server and m.site and not m.is_top and project.entry ~= text.name(m.folder)
      and re.has(m.node.build_text, [[\b(?:docusaurus|vitepress|vuepress) build]])
  end)
end

function front_ends.apply(project)
  omit_manuals(project)
  local all, outputs = list_front_ends(project)
  project:each(function(m)
    for _, front_end in ipairs(all) do
      attach(m, front_end, outputs)
    end
  end, function(m) return m.kind and not m.site and not m.problem and not m.is_front_end end)
  for _, front_end in ipairs(all) do
    project:each(function(m)
      m.is_library, m.is_served_front_end, m.kind = true, true, nil
    end, function(m) return front_end.is_served and m.path == front_end.path end)
  end
end

return front_ends
