-- Rust: Cargo builds one binary.
local data = require("data")
local re = require("re")
local text = require("text")

local rust = {}

local function describe(m)
  local cargo = m:parse("Cargo.toml")
  local declared = data.text(data.list(cargo, "bin")[1], "name") or data.text(cargo, "package", "name")
  local binary = "target/release/" .. (re.match(declared, [[^\w[\w.-]*$]]) or text.name(m.folder))
  m.description, m.kind, m.command = "a Rust project", "plain", m.command or binary
  m.libraries, m.source = data.flatten(cargo, "dependencies"):lower(), m:read_all("src/**/*.rs")
  m.build:add(m.cd .. "cargo build --release")
  m.include:add(binary)
  m.ignore:add("target/debug", "target/release/build", "target/release/deps")
end

function rust.apply(project)
  project:each_in("rust", describe)
end

return rust
