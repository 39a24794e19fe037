-- Regular expressions, which Lua's own patterns cannot replace because they lack alternatives.
--
-- The syntax is that of POSIX extended expressions, with these additions from Perl: \b, \d, \s, \w, \n, \t and (?:...).
-- ^ and $ match at each line. Neither "." nor a negated set matches a line break. A text of nil matches nothing.
local host = require("host")

local re = {}

local IN_SET = { d = "0-9", n = "\n", s = " \t\n", t = "\t", w = "A-Za-z0-9_" }

local compiled = setmetatable({}, { __mode = "v" })

-- Returns the POSIX form of `pattern`, and the numbers of its groups that capture.
local function to_posix(pattern)
  local parts, captures, groups, at = {}, {}, 0, 1
  while at <= #pattern do
    local token = pattern:match("^%[%^?.[^]]*]", at) or pattern:match("^\\.", at) or pattern:match("^%(%?:", at)
      or pattern:sub(at, at)
    at = at + #token
    if token == "(" or token == "(?:" then
      groups = groups + 1
      captures[#captures + 1] = token == "(" and groups or nil
      token = "("
    elseif token:find("^%[") then
      token = token:gsub("\\(%l)", IN_SET)
    elseif token:find("^\\[dnstw]") then
      token = "[" .. IN_SET[token:sub(2)] .. "]"
    end
    parts[#parts + 1] = token
  end
  return table.concat(parts), captures
end

-- Returns the positions of the first match from `start` on, and the list of its captures.
local function search(text, pattern, start)
  local expression = compiled[pattern]
  if not expression then
    local posix, captures = to_posix(pattern)
    expression = { regex = host.compile(posix), captures = captures }
    compiled[pattern] = expression
  end
  local first, last, groups = host.search(expression.regex, text, start, #expression.captures > 0)
  if not first then
    return nil
  end
  local captured = { text:sub(first, last) }
  for i, group in ipairs(expression.captures) do
    captured[i] = groups[group]
  end
  return first, last, captured
end

-- Returns the captures of the first match, or the whole match if there are no groups. An unused group is "".
function re.match(text, pattern)
  local first, _, captured = search(text or "", pattern, 1)
  if text and first then
    return table.unpack(captured)
  end
  return nil
end

function re.has(text, pattern)
  return re.match(text, pattern) ~= nil
end

-- Iterates over the results of re.match for all matches.
function re.each(text, pattern)
  local start = 1
  return function()
    if not text or start > #text then
      return nil
    end
    local first, last, captured = search(text, pattern, start)
    if not first then
      return nil
    end
    start = math.max(first, last) + 1
    return table.unpack(captured)
  end
end

-- Replaces all matches. `replacement` is a text in which %1 is the first capture, or a function of the captures.
function re.replace(text, pattern, replacement)
  local parts, start = {}, 1
  while text and start <= #text do
    local first, last, captured = search(text, pattern, start)
    if not first or last < first then
      break
    end
    parts[#parts + 1] = text:sub(start, first - 1)
    if type(replacement) == "function" then
      parts[#parts + 1] = replacement(table.unpack(captured))
    else
      parts[#parts + 1] = replacement:gsub("%%(%d)", function(number) return captured[tonumber(number)] end)
    end
    start = last + 1
  end
  return text and table.concat(parts) .. text:sub(start)
end

-- Returns a pattern that matches exactly `text`. Use it for every text of a project.
function re.quote(text)
  return (text:gsub("[\\^$.|?*+(){[]", "\\%0"))
end

return re
