-- A list of distinct texts, in the order in which they were added. Iterate over it with ipairs.
local Set = {}
Set.__index = Set

function Set.new(...)
  return setmetatable({ members = {} }, Set):add(...)
end

function Set:add(...)
  return self:extend({ ... })
end

function Set:extend(items)
  for _, item in ipairs(items) do
    if not self.members[item] then
      self.members[item] = true
      self[#self + 1] = item
    end
  end
  return self
end

function Set:has(item)
  return self.members[item] == true
end

function Set:map(convert)
  local result = Set.new()
  for _, item in ipairs(self) do
    result:add((convert(item)))
  end
  return result
end

-- Returns the items as the lines of one text, for a search.
function Set:lines()
  return table.concat(self, "\n")
end

return Set
