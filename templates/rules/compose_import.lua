-- The rules of "flotilla import compose". This file returns the function that compose_command.c calls.
local compose_databases = require("compose_databases")
local data = require("data")

-- The input may have any value at any key, and a variable without a value is false.
local function read_model(config)
  local services = data.new_map()
  for name, service in data.entries(config, "services") do
    for variable, value in data.entries(service, "environment") do
      service.environment[variable] = type(value) == "string" and value or nil
    end
    data.put(services, name, data.is_map(service) and service or nil)
  end
  return { services = services }
end

-- Returns what struct compose_choices describes.
return function(config)
  local model, plans = read_model(config), data.new_map()
  for name, server in pairs(compose_databases.declare(model)) do
    local clients, obstacle = compose_databases.plan_clients(model, {}, server)
    local plan = data.put(plans, server.host, data.new_map())
    data.put(plan, "name", name)
    data.put(plan, "database", server.program .. ":" .. server.version)
    data.put(plan, clients and "clients" or "obstacle", clients or obstacle)
  end
  return plans
end
