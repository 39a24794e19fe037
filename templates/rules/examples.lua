-- Reads how a project's documentation runs its image: with "docker run", or in a Compose file that is not deployed.
-- Many Dockerfiles have no VOLUME, so only these examples say where the data is.
local data = require("data")
local host = require("host")
local re = require("re")
local Set = require("set")
local shell = require("shell")
local text = require("text")

local examples = {}

local DOCUMENTS = "{README.md,readme.md,README.rst,README,INSTALL.md,DOCKER.md,"
  .. "{docs,doc,docker,Docker}/{,*/}{README,[iI]nstall*,[dD]ocker*}.md}"
local COMPOSE_FILES = "{,docker/,Docker/,docker/*/,Docker/*/,deploy/}{compose,docker-compose}*.{yaml,yml}{,.example}"
local NOT_DATA = [[^/(?:etc|dev|proc|sys|run|var/run|var/log|go/pkg)\b|/[^/]*\w\.\w+$|]]
  .. "/(?:src|public|static|collectstatic|templates|certs?|ssl|tls|secrets|node_modules|vendor|bundle|packages)$"

local function compact(name)
  return (text.name(name):gsub("%-", ""))
end

-- True for a word such as "ghcr.io/owner/shop:latest" in the project "shop".
local function is_own_image(m, word)
  local name, own = compact((word or ""):match("([^/]*)$"):match("^[^:@]*")), compact(m.folder)
  return re.has(word, "^[a-z0-9]") and (name == own or #name > 3 and own:find(name, 1, true) ~= nil)
end

-- A mount of the project's own code is meant for development.
local function add_mount(m, example, mount)
  local source, target, options = re.match(shell.expand(mount, function() return "" end), "^([^:]*):(/[^:]*):?(.*)")
  local dir = re.match(mount, [[^["']?(?:\.|\$\{?PWD}?|\$\(pwd\))((?:/[\w.-]+)*)/?["']?:]])
  local is_code = dir and m:find("." .. dir .. "/**/*.{go,py,js,ts,php,rb,html}")
  target = source and target:gsub("/+$", "")
  if target and not is_code and not re.has(options, [[\bro\b]]) and not re.has(target, NOT_DATA) then
    example.volumes:add(target)
  end
end

local function add_variable(_, example, assignment)
  local name, value = re.match(assignment, [[^([A-Z][A-Z\d_]*)=(.*)]])
  if name then
    data.put(example.variables, name, value)
  end
end

local function add_port(_, example, ports)
  example.port = example.port or re.match(ports, [[:(\d{2,5})(?:/tcp)?$]])
end

local function new_example()
  return { volumes = Set.new(), variables = data.new_map() }
end

local OPTIONS = { v = add_mount, volume = add_mount, e = add_variable, env = add_variable, p = add_port, publish = add_port }

local function read_command(m, command)
  local example, words, is_own = new_example(), shell.split(command), false
  for i, word in ipairs(words) do
    local short, long, value = re.match(word, "^-[dit]*([vep])$|^--(volume|env|publish)(?:=(.*))?$")
    if short then
      OPTIONS[short .. long](m, example, value ~= "" and value or words[i + 1] or "")
    end
    is_own = is_own or is_own_image(m, word) and words[i - 1] ~= "--name"
  end
  return is_own and example or nil
end

-- A fragment that is not valid YAML is no fault of the project, and has no services.
local function read_compose(m, source, found)
  for _, service in data.entries((host.parse_yaml(source)), "services") do
    if is_own_image(m, data.text(service, "image")) or (data.text(service, "build") or data.text(service, "build", "context")) == "." then
      local example = new_example()
      for _, mount in ipairs(data.texts(service, "volumes")) do
        add_mount(m, example, mount)
      end
      for assignment in data.flatten(service, "environment"):gmatch("[^\n]+") do
        add_variable(m, example, (assignment:gsub("^=", "")))
      end
      add_port(m, example, data.texts(service, "ports")[1])
      found[#found + 1] = example
    end
  end
end

-- Returns the examples, of which the first is the most prominent. Each has "volumes", which lists directories of the
-- container, "variables", and perhaps "port".
function examples.read(m)
  local found = {}
  local documents = m:read_all(DOCUMENTS)
  for command in re.each(re.replace(documents, [[\\\n]], " "), [[\b(?:docker|podman) (?:container )?run (.*)]]) do
    found[#found + 1] = read_command(m, command)
  end
  for block in documents:gmatch("```[^\n]*\n(.-)```") do
    read_compose(m, re.has(block, "^services:") and block or "", found)
  end
  for _, path in ipairs(m.declared and {} or m:list(COMPOSE_FILES)) do
    read_compose(m, not re.has(path, "test|ci[.]") and m:read(path) or "", found)
  end
  return found
end

return examples
