-- Finds the signing keys that are literals in a server's code or settings, and asks the user to replace each of them.
local data = require("data")
local keys = require("keys")
local places = require("places")
local re = require("re")
local text = require("text")

local fixed_keys = {}

local LITERAL = [[(b?(?:"[^"]{3,}"|'[^']{3,}'|`[^`]{3,}`))]]
-- A conversion or an encoding around the literal.
local BYTES = [[(?:(?:\[]byte|(?:new )?[\w.]*(?:\(\)\.)?(?:[eE]ncode\w*|[dD]ecode\w*|Buffer\.from|SecretKeySpec))\()?]]
local CONSTANT = [[(?:[a-z]\w*\.)?([A-Za-z_]\w*)(?:\.getBytes\(| *[),])]]
local NAME = [[\w*(?:[sS]ecret|SECRET|[kK]ey|KEY|SALT|_salt)\w*]]
-- An assignment, a field, or the arguments of a call such as define("NAME", ...). The name may have a type.
local ASSIGNS = [=[(?:["']?]? *(?:: *[&\w]+ *|string |\[]byte )?(?::=|=>|=|:)|["'],) *]=]
local UNQUOTED = [=[^[ \t]*(?:[\w.]*|(?:jwt|session|cookie|app)-)]=] .. NAME .. [=[ *[=:] *([\w!@+/][!-~]{2,})(?: +#.*| *)$]=]
-- Templates, parts of expressions, patterns, masks, names of headers, settings and terms, algorithms, constants and paths.
local NO_KEY = [[\$\{|\{\$|^["'] *[.+]|^/\^| \$[a-z]|^(?:X|Content)-[A-Z]|^(?:[$%{<]|\.\$| *[.+] |\[\**(?:REDACTED|redacted))|]]
  .. [[^(?:\*+|[.+].*[.+]|[a-z]+\.(?:secret|key)|[a-z]+:[a-z]+Key|[HR]S\d+|true|false|null|[\w-]*/.*\.\w+)$]]
-- The calls that take a key, by the variable that the key gets.
local CALLS = {
  { "SESSION_SECRET", [[(?:cookieParser|NewCookieStore|(?:cookie|memstore)\.NewStore|csrf\.Protect|securecookie\.New|]]
    .. [[\b(?:URLSafe|Timed|Timestamp|JSONWebSignature)*(?:Serializer|Signer)|]]
    .. [[rememberMe\(\)\.key|Key::from)\(]] .. BYTES .. [[|NewFilesystemStore\("[^"]*", *]] .. BYTES },
  { "SESSION_SECRET", [[\.key\(]], "[rR]ememberMe" },
  { "SESSION_SECRET", [=[(?:\bapp\.keys *=|\bkeys *:) *\[]=], "[sS]ession|app.keys" },
  { "JWT_SECRET", [[(?:\b(?:jwt|JWT|jsonwebtoken)(?:\.|::)(?:sign|verify|encode|decode)\(.*, *(?:key=)?|]]
    .. [[(?:SignedString|setSigningKey|hmacShaKeyFor|HMAC\d+|from_secret)\(]] .. BYTES .. [[|signWith\(.*, *|secretOrKey *: *)]] },
  { "JWT_SECRET", [[\breturn \[]byte\(]], [[jwt\.]] },
}

-- The line above often reads the variable that overrides the literal.
local function is_default_of_variable(m, place, variable)
  return m.env[variable] and re.has(place.nearby, "(?:" .. places.READS_VARIABLE .. [[).*\b]] .. variable .. [[\b]])
    and re.has(place.nearby, [[\bif\b]])
end

-- True if the first quote of the literal ends another string, or is inside one, as in code that writes code or SQL.
local function is_in_string(place)
  local before, quote = place.line:sub(1, place.line:find(place.code, 1, true) - 1):gsub("\\.", ""), nil
  if before:gsub("%b{}", ""):find("{") then
    return false -- A string may have code in braces.
  end
  for sign in before:gmatch(place.extension == "rs" and '"' or "[\"'`]") do -- In Rust, an apostrophe also marks a lifetime.
    quote = not quote and sign or quote ~= sign and quote or nil
  end
  return quote ~= nil
end

-- True for Django's settings for development, if the server of an image loads other settings.
local function is_unused_settings(m, place)
  local name = m.image and re.match(place.path, [[settings/(dev|development|local)\.py$]])
  local loaded = name and (m.image.env.DJANGO_SETTINGS_MODULE
    or re.match(m:read_all("{,*/,*/*/}wsgi.py"), [=[DJANGO_SETTINGS_MODULE["'], *["']([\w.]+)]=]))
  return loaded and not re.has(loaded .. "\n" .. m.image.text .. data.flatten(m.env), [[settings\.]] .. name)
    and not re.has(m.source, [[\.]] .. name .. " import")
end

-- True if the code replaces the key outside a demonstration, or in a mode that the service's variables select.
local function is_replaced(m, place, name)
  local replaces = [[ *\{\n *]] .. name .. [[ = [\w.]+$]]
  local variable, mode = re.match(place.nearby, [[\bif os\.Getenv\("(\w+)"\) *== *"(prod\w*)"]] .. replaces)
  return variable and m.env[variable] == mode or re.has(place.nearby, [[\bif !\w*\.?(?:[dD]emo|[dD]ev)]] .. replaces)
end

local function ask(m, place, variable, chosen)
  local value = place.code:gsub("^b?[\"'`]", ""):gsub("[\"'`]$", "")
  local is_operand = re.has(place.line, re.quote(place.code) .. [[(?:\.format\(| +(?:not )?in | *[=!]=)]])
  if re.has(value, NO_KEY) or keys.is_foreign(variable .. " " .. place.path) or is_operand or is_in_string(place)
    or not value:find("[ -~]") then -- A value without ASCII is a word or a symbol for people.
    return
  end
  place.code = #value > 16 and place.code:sub(1, 9):match("^[ -~]*") .. "..." or place.code
  chosen[value] = chosen[value] or variable -- The code that signs and the code that verifies need the same key.
  local reason = ", unless that text is not a key. A key in the repository lets anyone forge logins"
  if re.has(variable, "CRYPT|CIPHER|AES|FERNET") then
    places.ask_to_replace(m, place, "a random key of the same form and length", reason)
  elseif place.expression then
    keys.generate(m, chosen[value])
    local bytes = place.code:find("^b") and (place.extension == "py" and ".encode()" or ".as_bytes()") or ""
    -- The build of an image may load the settings of Python, and has no secrets.
    local code = m.image and place.extension == "py" and ('(os.getenv("%s") or os.urandom(32).hex())'):format(chosen[value])
    places.ask_to_replace(m, place, (code or places.read_variable(place, chosen[value])) .. bytes, reason)
  else
    places.ask_to_replace(m, place, 'the output of "openssl rand -hex 32"', reason .. ". Do not publish the new key")
  end
end

-- True in a table that maps names to themselves in another case, such as SITE_TITLE: "site_title".
local function is_in_table_of_names(place)
  local count = 0
  for name, value in re.each(place.nearby, [=[(\w+)["']? *[:=]>? *["'](\w+)["']]=]) do
    -- A weak key may be its own name, but hardly in the same mixed case.
    count = count + ((name:lower() == value:lower() and not re.has(name, NAME) or name == value and name:find("%l%u")) and 1 or 0)
  end
  return count > 1
end

-- Returns the variable for a key that is assigned to `name`, or nil if that is not the name of a key.
local function variable_for(m, place, name)
  local variable = text.variable(name:gsub("(%l)(%u)", "%1_%2")):gsub("^_+", "")
  local is_key = re.has(variable, keys.KEY_NAME .. "|(?:CRYPT(?:ION)?|CIPHER|AES|FERNET)_KEY$|SECRET_(?:SESSION|COOKIE|JWT)$")
  local is_overridden = m.kind == "django" and variable == "SECRET_KEY" or m.spring and place.path:find("src/main/resources/")
  -- Such a name may also be that of an entry in a session, or of a variable.
  local is_name = re.has(variable, keys.ENTRY_NAME .. "|ENV") and not re.has(place.nearby, "[sS]tore|[sS]ign")
    or re.has(variable, keys.ENTRY_NAME)
      and re.has(m.source, [=[(?:[sS]ession|SESSION|[cC]ookies)(?:\[|\.(?:get|pop|set|[gs]etAttribute)\()(?:\w+[.:]+)?]=]
        .. name .. "[],)]")
    or keys.is_entry_name(variable, place.code:sub(2, -2))
    or re.has(place.code, "^.[A-Z_]+_" .. variable:match("[^_]*$") .. ".$") and re.has(place.path:lower() .. place.nearby, "env|ENV")
  if is_key and place.extension == "py" and re.has(place.line, [[^ +\w+: ]]) and m.named:has(variable)
    and not keys.is_foreign(variable) then
    keys.generate(m, variable) -- The variable overrides this field of Pydantic's settings.
    return nil
  elseif not is_key or is_overridden or is_name or is_default_of_variable(m, place, variable) or is_in_table_of_names(place)
    or is_replaced(m, place, name) or is_unused_settings(m, place)
    or re.has(place.nearby:lower(), "(?:client|consumer|app|access_?key)_?id|consumer_?key|captcha") and not re.has(variable,
      "_KEY|SESSION|JWT") then
    return nil
  end
  return variable == "SECRET" and (re.has(place.nearby:lower(), "jwt|token") and "JWT_SECRET" or "SESSION_SECRET") or variable
end

function fixed_keys.apply(m)
  local chosen, seen = {}, {}
  local function ask_once(place, variable)
    if variable and not seen[place.name] and not re.has(m:read(m.top .. place.path), [[^// Code generated (?:.*\n//)?.* DO NOT EDIT]]) then
      seen[place.name] = true
      ask(m, place, variable, chosen)
    end
  end

  for _, place in ipairs(places.find(m, NAME .. ASSIGNS .. BYTES .. LITERAL)) do
    for before, name, literal in re.each(place.line, [=[([\w.]*[[(] *["'])?\b(]=] .. NAME .. ")" .. ASSIGNS .. BYTES .. LITERAL) do
      place.code = literal
      local is_argument = re.has(place.line, name .. "[\"'], *b?[\"']") and not re.has(before, "[dD]efine|[dD]efault|(?:^|[._])set|Set")
      local is_alternative = re.has(place.line, [=[\? *["']]=] .. name .. [=[["'] *:]=]) -- as in: condition ? "secret" : "other"
      ask_once(place, not is_argument and not is_alternative and variable_for(m, place, name) or nil)
    end
  end
  for _, place in ipairs(places.find(m, UNQUOTED)) do
    ask_once(place, not place.is_code and variable_for(m, place, re.match(place.line, NAME)) or nil)
  end
  for _, call in ipairs(CALLS) do
    for _, place in ipairs(places.find(m, "(?:" .. call[2] .. ")" .. LITERAL, call[3])) do
      ask_once(place, call[1])
    end
    -- The call may get a constant, whose name need not say that it is a key.
    for _, use in ipairs(places.find(m, "(?:" .. call[2] .. ")" .. CONSTANT, call[3])) do
      for _, place in ipairs(places.find(m, [[\b]] .. use.code .. ASSIGNS .. BYTES .. LITERAL)) do
        local is_used = place.path == use.path or place.extension == use.extension and not re.has(use.code, "^(?:key|secret|token|.)$")
        ask_once(place, is_used and not is_default_of_variable(m, place, use.code) and call[1] or nil)
      end
    end
  end
end

return fixed_keys
