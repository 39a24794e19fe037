-- Reads what a Dockerfile declares. Source: https://docs.docker.com/reference/dockerfile/
local re = require("re")
local Set = require("set")
local shell = require("shell")
local text = require("text")

local reader = {}

local INSTRUCTIONS = "^(?:ADD|ARG|CMD|COPY|ENTRYPOINT|ENV|EXPOSE|FROM|HEALTHCHECK|LABEL|MAINTAINER|ONBUILD|RUN|SHELL|"
  .. "STOPSIGNAL|USER|VOLUME|WORKDIR)$"
local DEBUGGER_PORTS = Set.new("9229", "5005", "5678", "2345")

-- Iterates over the name and the arguments of each instruction.
local function instructions(m, path)
  local source = re.replace(re.replace(m:read(path), [[^[ \t]*#.*\n]], ""), [[\\\n]], " ")
  local lines = source:gmatch("%S[^\n]*")
  return function()
    for line in lines do
      local name, arguments = line:match("^%s*(%S+)%s*(.*)")
      for marker in re.each(re.has(name:upper(), "^(?:RUN|COPY)$") and arguments or nil, [[(?:^| )<<-?["']?([A-Za-z_]\w*)]]) do
        repeat
          local document = lines()
        until not document or document:match("^%s*(.*)") == marker
      end
      if re.has(name:upper(), INSTRUCTIONS) then
        return name:upper(), arguments
      end
      m:warn(path, ('"%s" is not an instruction'):format(name:sub(1, 40)))
    end
    return nil
  end
end

-- Splits arguments in the form of JSON or of words. An unknown variable stays as it is written.
local function words_of(stage, arguments)
  local words = shell.split(arguments:find("^%[") and arguments:gsub("[][,]", " ") or arguments)
  for i, word in ipairs(words) do
    words[i] = shell.expand(word, function(name, written) return stage.variables[name] or nil, written end)
  end
  return words
end

local function begin_stage(base, parent, arguments)
  local stage = { base = parent and parent.base or base, variables = {}, env = {},
    workdir = parent and parent.workdir or re.has(base, "^(?:.*/)?php:.*(?:apache|fpm)") and "/var/www/html" or nil,
    has_probe = parent and parent.has_probe, probe = parent and parent.probe, source_dir = parent and parent.source_dir,
    command = parent and parent.command or "", entrypoint = parent and parent.entrypoint or "",
    copy_targets = Set.new():extend(parent and parent.copy_targets or {}),
    ports = Set.new():extend(parent and parent.ports or {}), volumes = Set.new():extend(parent and parent.volumes or {}) }
  for name, value in pairs(arguments.variables) do
    stage.variables[name] = value
  end
  for name, value in pairs(parent and parent.env or {}) do
    stage.variables[name], stage.env[name] = value, value
  end
  return stage
end

local function assign(stage, name, words)
  if words[1] and not words[1]:find("=") and name == "ENV" then
    words = { words[1] .. "=" .. table.concat(words, " ", 2) }
  end
  for _, word in ipairs(words) do
    local variable, value = word:match("^([^=]+)=(.*)")
    if variable then
      stage.variables[variable], stage.env[variable] = value, name == "ENV" and value or stage.env[variable]
    end
  end
end

local function resolve(stage, path)
  return (text.normalize_path((path:find("^/") and path or (stage.workdir or "") .. "/" .. path) .. "/"):gsub("/+$", ""))
end

local function apply(stage, name, arguments)
  local words = words_of(stage, arguments)
  if name == "ARG" or name == "ENV" then
    assign(stage, name, words)
  elseif name == "WORKDIR" and words[1] then
    stage.workdir = resolve(stage, words[1])
  elseif (name == "COPY" or name == "ADD") and words[2] then
    local target = resolve(stage, words[#words])
    stage.copy_targets:add(target .. "/")
    stage.source_dir = re.has(words[#words - 1], [[^\./?$]]) and not arguments:find("--from", 1, true) and target or stage.source_dir
  elseif name == "VOLUME" then
    stage.volumes:extend(words)
  elseif name == "EXPOSE" then
    for _, word in ipairs(words) do
      local port = re.match(word:lower(), [[^(\d+)(?:/tcp)?$]])
      stage.ports:add(not DEBUGGER_PORTS:has(port) and port or nil)
      stage.has_unknown_port = stage.has_unknown_port or word:find("$", 1, true) ~= nil
    end
  elseif name == "HEALTHCHECK" then
    stage.has_probe, stage.probe = words[1] ~= "NONE", table.concat(words, " "):match("CMD%S* (.*)")
  elseif name == "CMD" or name == "ENTRYPOINT" then
    stage[name == "CMD" and "command" or "entrypoint"] = table.concat(words, " ")
  end
end

-- Returns the only Dockerfile with a name of its own that copies the whole project, and whose command is not that of a task.
function reader.find_variant(top)
  local found = {}
  for _, path in ipairs(top:list("{,docker/,deploy/,build/}{Dockerfile{,.*,-*},*.{D,d}ockerfile}")) do
    local is_other = re.has(path:lower(), "dev|test|e2e|ci$|base|doc[^k]|debug|arm|rpi|root|lambda|ignore|builder|demo|^dockerfile$|"
      .. "worker|celery|cron|job|migrat|lint|cli|tool")
    local image = not is_other and text.is_safe_word(path) and reader.read(top, path)
    local command = image and text.trim(image.entrypoint .. " " .. image.command) or ""
    found[#found + 1] = command ~= "" and not re.has(command, "(?:^| )(?:celery|worker|lint|test|pytest)(?: |$)")
      and re.has(image.text, [[^(?:COPY|ADD)(?: --[^ ]+)* \./? ]]) and path or nil
  end
  return #found == 1 and found[1] or nil
end

-- Returns the path of a project's Dockerfile that has another name or place than usual: the one that a workflow of
-- GitHub builds from the top, or else the only one that is named for production, or the one in a folder such as docker/.
function reader.find_elsewhere(top)
  local built, workflows = Set.new(), top:read_all(".github/workflows/*.{yml,yaml}")
  local has_other_context = re.has(workflows, [=[^[ \t]+context: *["']?(?:\./)?[\w$]]=])
  for path in re.each(not has_other_context and workflows or nil, [=[^[ \t]+file: *["']?(?:\./)?([\w./-]*[dD]ockerfile[\w.-]*)]=]) do
    built:add(not re.has(path:lower(), [[\b(?:dev|devcontainer|development|tests?|ci|base|docs?)\b|\.\.]]) and top:find(path) or nil)
  end
  local named = top:list("{{,docker/}{Dockerfile.{prod,production},{prod,production}.Dockerfile},docker/{prod,production}/{,*/}Dockerfile}")
  return #built == 1 and built[1] or #named == 1 and named[1] or top:find("{docker,Docker,.docker}/{Containerfile,Dockerfile,dockerfile}")
    or reader.find_variant(top)
end

-- Returns the stage `target`, or the last one. Its field `text` has all instructions of the file, one in each line,
-- and `source_dir` is the directory that gets a copy of the whole project.
function reader.read(m, path, target)
  local before_stages = begin_stage("", nil, { variables = {} })
  local stage, stages, lines, all_ports = before_stages, {}, {}, Set.new()
  for name, arguments in instructions(m, path) do
    lines[#lines + 1] = name .. " " .. arguments .. "\n"
    if name == "FROM" then
      local words = words_of(before_stages, arguments:gsub("^%-%-%S+%s+", ""))
      stage = begin_stage(words[1] or "", stages[(words[1] or ""):lower()], before_stages)
      stages[(words[3] or ""):lower()] = stage
    else
      apply(stage, name, arguments)
      all_ports:extend(stage.ports)
    end
  end
  stage = target and stages[target:lower()] or stage
  stage.text, stage.all_ports = table.concat(lines), all_ports
  return stage
end

return reader
