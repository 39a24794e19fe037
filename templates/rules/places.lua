-- Finds the lines of a server's code and settings that must change, and tells the user what to write there.
local host = require("host")
local re = require("re")
local text = require("text")

local places = {}

places.LOCAL = [[(?:localhost|127\.0\.0\.1)]]
places.READS_VARIABLE = [[[eE]nv\w*[.([]|ENV\[|env::var]]

local LINE_MAX = 2048
local NEARBY = 4 -- lines
local NODE = "process.env.%s"
local EXPRESSIONS = {
  js = NODE, mjs = NODE, cjs = NODE, ts = NODE, py = 'os.environ["%s"]', go = 'os.Getenv("%s")', php = "getenv('%s')",
  rb = 'ENV["%s"]', rs = '&std::env::var("%s").unwrap()', java = 'System.getenv("%s")', kt = 'System.getenv("%s")',
  cs = 'Environment.GetEnvironmentVariable("%s")', exs = 'System.get_env("%s")',
}
-- The value of such a declaration cannot be a call.
local CONSTANTS = {
  go = [[\bconst ]], kt = [[\bconst ]], cs = [[\bconst ]], rs = [[\b(?:const|static) ]],
  php = "^ *(?:const|private|protected|public|static|var) ",
}
local FILES = "**/*.{js,mjs,cjs,ts,py,go,php,rb,rs,java,kt,cs,exs,json,yaml,yml,toml,ini,cfg,conf,properties}"
local NOT_THE_SERVER = table.concat({
  [=[(?:^|[/_.-])(?:(?:py)?test(?:s|ing|utils?)?|spec|e2e|fixtures|playwright|cypress|compose|github)[/_.-]]=],
  [=[(?:^|[/_.-])(?:conftest|e2etests?|hacks?|mocks?)[/_.-]]=],
  [=[(?:^|[/_.-])(?:lock|min|i18n|messages|package|composer|swagger|openapi|postman)[/_.-]]=],
  [=[[/_.-](?:example|sample|dist)\.\w+$|^(?:examples?|samples?)[/_.-]]=],
  [[(?:^|/)_?(?:docs?|k8s|keycloak|kubernetes|helm|charts|i18n|l10n|langs?|languages?|locales?|translations?|v?env|third_?party)/]],
  [[(?:^|/)native-(?:agent|image)/]], -- the input of GraalVM's build
  [[(?:^|/)(?:static|public|assets)/.*\.(?:js|json)$]],
}, "|")

-- Returns a pattern for a string literal that begins with `content`, with the terms that the code appends to it.
function places.literal(content)
  return [=[f?["'`]]=] .. content .. [=[[^"'`]*["'`](?: *\+ *(?:[\w.]+(?:\([^)]*\))?|"[^"]*"|'[^']*'))*]=]
end

local function read_lines(m, path)
  local lines, has_blocks, is_in_comment = {}, re.has(path, [[\.(?:[cm]?js|ts|go|php|rs|java|kt|cs)$]]), false
  for line in (host.read(m.dir .. path) .. "\n"):gmatch("([^\n]*)\n") do
    local is_comment = is_in_comment or has_blocks and line:find("^%s*/%*")
    is_in_comment = is_comment and not line:find("*/", 1, true)
    is_comment = is_comment or line:find("^%s*[#*;]") or line:find("^%s*/[/*]")
    lines[#lines + 1] = #line <= LINE_MAX and not is_comment and line:gsub("%c", " ") or ""
  end
  return lines
end

local function new_place(m, path, lines, number, code)
  local extension = path:match("%w+$")
  local start = number
  while extension == "go" and start > 1 and not lines[start]:find("^%S") do -- The declaration may be in a block.
    start = start - 1
  end
  local is_constant = CONSTANTS[extension] and re.has(lines[start] .. "\n" .. lines[number], CONSTANTS[extension])
  path = text.normalize_path(m.dir .. path)
  return { path = path, name = ("%s:%d"):format(path, number), number = number, code = code, line = lines[number],
    nearby = table.concat(lines, "\n", math.max(number - NEARBY, 1), math.min(number + NEARBY, #lines)),
    extension = extension, is_code = EXPRESSIONS[extension] ~= nil, expression = not is_constant and EXPRESSIONS[extension] or nil }
end

-- Returns the places that match `pattern`, outside comments. With `context`, a line nearby must match that too. A place
-- has the first capture as `code`, and an `expression` if a variable can be read there.
function places.find(m, pattern, context)
  local found = {}
  for _, path in ipairs(m:list(FILES)) do
    local is_for_browser = m.language ~= "node" and re.has(path, [[\.(?:[cm]?js|ts)$]])
    if text.is_safe_word(path) and not is_for_browser and not re.has(path, NOT_THE_SERVER) and re.has(m:read(path), pattern) then
      local lines = read_lines(m, path)
      for number, line in ipairs(lines) do
        local code = re.match(line, pattern)
        local place = code and new_place(m, path, lines, number, code)
        found[#found + 1] = place and (not context or re.has(place.nearby, context)) and place or nil
      end
    end
  end
  return found
end

-- Returns the code that reads a variable at a place that has an `expression`.
function places.read_variable(place, variable)
  return place.expression:format(variable)
end

-- Returns a file of settings with the same name as that of `place`, which the Dockerfile copies from a folder docker/.
local function find_replacement(m, place)
  for _, path in ipairs(m.image and not place.is_code and m:list("**/[dD]ocker/" .. place.path:match("[^/]+$")) or {}) do
    local is_copied = re.has(m.image.text, [[\b(?:COPY|ADD|cp) .*]] .. re.quote(text.dir(path)) .. [[(?:\*| |]]
      .. re.quote(path:match("[^/]+$")) .. ")")
    if is_copied and m.dir .. path ~= place.path then
      return m.dir .. path
    end
  end
  return nil
end

-- `rest` continues the sentence. A password in the code is not printed.
function places.ask_to_replace(m, place, replacement, rest)
  local code = re.replace(place.code, [[(:)[^:/@ ]+(@)|([pP]assword=)[^ &;"'`]+]], "%1%3***%2")
  local needs_import = re.has(replacement .. (rest or ""), [[\bos\.]])
  m:add_step("In %s, replace %s with %s%s%s", place.name, code, replacement, rest or "",
    needs_import and '. The file must import "os"' or "")
  local other = find_replacement(m, place)
  if other then
    m:add_step('The image may use %s in place of %s: make that change there, and set any variables that it names under "env"',
      other, place.path)
  end
end

return places
