-- Splits words and replaces variables, as Compose files, Dockerfiles and .env files do. Nothing is executed.
local data = require("data")
local re = require("re")

local shell = {}

-- A default may contain further variables, up to four deep.
local OPERAND = ("(?:[^{}]|[{]"):rep(4) .. "[^{}]*" .. ("})*"):rep(4)

function shell.split(line)
  local words = {}
  for word in re.each(line, [[(?:[^\s"'\\]|\\.|"(?:[^"\\]|\\.|\n)*"|'(?:[^']|\n)*')+]]) do
    words[#words + 1] = re.replace(word, [["((?:[^"\\]|\\.|\n)*)"|'((?:[^']|\n)*)'|\\(.)]], function(double, single, escaped)
      return double:gsub('\\(["\\$`])', "%1") .. single .. escaped
    end)
  end
  return words
end

-- Replaces $NAME, ${NAME} and the forms with :-, :+ and :?. "$$" is one sign. `look_up` gets the name and the text as
-- it is written. It returns the value, or nil and the text for a variable that has no default either.
function shell.expand(value, look_up)
  local function replace(written, bare, braced, operator, operand)
    if written == "$$" then
      return "$"
    end
    local found, fallback = look_up(bare .. braced, written)
    local is_set = found ~= nil and not (found == "" and operator:find("^:"))
    if operator:find("%+") then
      return is_set and shell.expand(operand, look_up) or ""
    elseif operator:find("%-") and not is_set then
      return shell.expand(operand, look_up)
    end
    return found or fallback
  end

  return re.replace(value, [[(\$\$|\$([A-Za-z_]\w*)|\$\{([A-Za-z_]\w*)(?:(:?[-+?])]] .. "(" .. OPERAND .. "))?})", replace)
end

-- Returns the variables of the lines of a .env file.
function shell.read_variables(lines)
  local variables = data.new_map()
  for name, value in re.each(lines, [[^[ \t]*(?:export +)?([A-Za-z_]\w*) *= *(.*)]]) do
    data.put(variables, name, value:match('^"(.-)"') or value:match("^'(.-)'") or (value:gsub("%s+#.*", ""):gsub("^#.*", "")))
  end
  return variables
end

return shell
