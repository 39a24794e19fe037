-- Tells the user what was found and why, and what to do next.
local re = require("re")
local Set = require("set")
local text = require("text")

local report = {}

local function format_reasons(m)
  return (m.reasons:lines():gsub("[^\n]+", "  - %0")) .. (#m.reasons > 0 and "\n" or "")
end

local function format_findings(project)
  local parts, file = {}, project.service_file
  if project:has_several_services() then
    parts[1] = ('Detected several services. Created %s for the project "%s".\n'):format(file, project.id)
    for _, line in ipairs(project.server_lines) do
      parts[#parts + 1] = "\n" .. line .. "\n"
    end
  end
  project:each_service(function(m)
    if project:has_several_services() then
      parts[#parts + 1] = ("\n%s: %s in %s\n%s"):format(m.name, m.description, m.path, format_reasons(m))
    elseif m.kind == "unknown" then
      parts[1] = ("No known project type was detected. Created %s from a template.\n"):format(file)
    else
      parts[1] = ('Detected %s. Created %s for the service "%s".\n%s'):format(m.description, file, m.name, format_reasons(m))
    end
  end)
  return table.concat(parts) .. (project:has_several_services() and "\n" or "")
end

function report.format(project)
  local remarks = Set.new()
  if #project.libraries > 0 then
    remarks:add(("These modules start no server, and are built only for the services: %s."):format(text.list(project.libraries)))
  end
  remarks:extend(project.problems):extend(project.notes)
  remarks:add(project.compose_report ~= "" and project.compose_report or nil)
  return format_findings(project) .. re.replace(remarks:lines(), [[^\. is not deployed]], "The top directory is not deployed")
end

function report.list_steps(project)
  local steps = project.steps
  project:each_service(function(m)
    steps:extend(m.steps)
    local copy = #m.helpers > 0 and m:find((m.java and m.top or "") .. ".flotilla/{prepare.*,sqlite.sh}")
    steps:add(copy and ("Remove %s, which the preset replaces"):format(text.normalize_path(m.dir .. text.dir(copy))) or nil)
    local path = not m.site and m.kind ~= "image" and not (m.declared and m.declared.has_env_file)
      and m:find(".env{,.local,.production}", "=")
    steps:add(path and m.dir .. path
      .. ' is not uploaded: add its variables under "env", and store secrets with flotilla secret set' or nil)
  end)
  for _, program in ipairs({ "postgres", "mysql", "mariadb", "redis" }) do
    local users = project.users[program]
    steps:add(users and "Unless you have a server for it, add the database: flotilla add " .. program
      .. (project:has_several_services() and " --for " .. table.concat(users, ",") or ""))
  end
  steps:extend(project.late_steps)
  steps:add(project.host and "Point the host's DNS records at your nodes" or "If you have no cluster, start a local one: flotilla dev")
  return steps:add("Deploy from the project's directory: flotilla deploy"):lines()
end

return report
