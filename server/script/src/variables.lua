-- The state of a library: the variables that its functions capture, and the tables that these lead to.
--
-- Runs before `sandbox.lua`, which removes `debug` and `protected` from the globals.

local type, next, rawset, protected = type, next, rawset, protected
local getupvalue, setupvalue, getfenv = debug.getupvalue, debug.setupvalue, debug.getfenv
local getmetatable, setmetatable = debug.getmetatable, debug.setmetatable

local variables = {}

-- Only the functions of scripts have an environment in which `_G` is the environment's own read-only view.
local function is_from_script(body)
  local environment = getfenv(body)
  local target = protected[environment]
  return target and target._G == environment
end

-- Returns whether a call could change anything that a later call sees. `uses` comes from `captures.rs`.
function variables.can_change(callbacks, uses)
  local pending, seen = {}, {}
  local function is_constant(value)
    if type(value) == 'table' then return protected[value] end
    if type(value) ~= 'function' or seen[value] then return true end
    seen[value] = true
    pending[#pending + 1] = value
    -- An iterator of `gmatch` keeps its position.
    return is_from_script(value)
  end
  for _, callback in next, callbacks do
    if not is_constant(callback) then return true end
  end
  while #pending > 0 do
    local body = pending[#pending]
    pending[#pending] = nil
    for index = 1, 255 do
      local name, value = getupvalue(body, index)
      if not name then break end
      if uses[name] == 'assigned' then return true end
      if uses[name] == 'indexed' and type(value) == 'table' and not protected[value] then
        for _, field in next, value do
          if not is_constant(field) then return true end
        end
      elseif not is_constant(value) then
        return true
      end
    end
  end
  return false
end

-- The saved state. `owners` lists tables and functions, and `metas` has the metatable of each, or false. `slots` has
-- three elements for each field or variable: its owner, its key and its value. The tables are used again.
local owners, metas, slots = {}, {}, {}
local owner_count, slot_count, is_complete = 0, 0, false

local function reach(value)
  local kind = type(value)
  if kind ~= 'table' and kind ~= 'function' or metas[value] ~= nil or protected[value] then return end
  if kind == 'function' and not is_from_script(value) then return end
  owners[owner_count + 1] = value
  owner_count = owner_count + 1
  metas[value] = kind == 'table' and getmetatable(value) or false
end

local function keep(owner, key, value)
  slots[slot_count + 1], slots[slot_count + 2], slots[slot_count + 3] = owner, key, value
  slot_count = slot_count + 3
  reach(value)
end

function variables.forget()
  is_complete = false
  for at = 1, owner_count do
    metas[owners[at]] = nil
    owners[at] = false
  end
  for at = 1, slot_count do slots[at] = false end
  owner_count, slot_count = 0, 0
end

-- Saves all that a function can reach, and returns the number of values.
function variables.save(body)
  reach(body)
  local at = 0
  while at < owner_count do
    at = at + 1
    local owner = owners[at]
    if type(owner) == 'table' then
      reach(metas[owner])
      for key, value in next, owner do
        reach(key)
        keep(owner, key, value)
      end
    else
      for index = 1, 255 do
        local name, value = getupvalue(owner, index)
        if not name then break end
        keep(owner, index, value)
      end
    end
  end
  is_complete = true
  return slot_count / 3
end

function variables.restore()
  if not is_complete then return end
  for owner, meta in next, metas do
    if type(owner) == 'table' then
      setmetatable(owner, meta or nil)
      for key in next, owner do rawset(owner, key, nil) end
    end
  end
  for at = 1, slot_count, 3 do
    local set = type(slots[at]) == 'table' and rawset or setupvalue
    set(slots[at], slots[at + 1], slots[at + 2])
  end
end

return variables
