-- Builds the read-only environment of scripts (Redis' script_lua.c). Takes the native functions, and returns the
-- values that `machine/sandbox.rs` needs.
--
-- Lua 5.1 has no read-only tables. A script gets an empty proxy instead, which forwards reads to the real table and
-- rejects writes.
--
-- `protected` and `guarded` come from `lua/primitives.rs`. In the check of a guarded function, the script is level 3.

local native = ...

local lua = getfenv(1)
local error, type, tostring, tonumber, select, next = error, type, tostring, tonumber, select, next
local pcall, setmetatable, getmetatable = pcall, setmetatable, getmetatable
local setfenv, loadstring, collectgarbage = setfenv, loadstring, collectgarbage
local find, sub, gsub, lower = string.find, string.sub, string.gsub, string.lower
local concat, floor = table.concat, math.floor
local protected, guarded = protected, guarded

-- Files and processes stay unreachable, even if a script obtains this table.
lua.os = { clock = lua.os.clock }
for _, name in next, { 'dofile', 'loadfile', 'print', 'debug', 'protected', 'guarded' } do
  lua[name] = nil
end

local readonly = 'Attempt to modify a readonly table'
-- Functions such as rawset report no location. Assignments do.
local function refuse_change() error(readonly, 0) end
local function refuse_assignment() error(readonly, 2) end

local function protect(target)
  local locked = setmetatable({}, {
    __newindex = refuse_assignment,
    __metatable = false,
  })
  local meta = {
    __index = target,
    __newindex = refuse_assignment,
    __metatable = locked,
  }
  local shown = setmetatable({}, meta)
  protected[locked], protected[shown] = true, target
  return shown, meta
end

-- No function has the original globals as its environment.
local nothing = (protect({}))
for _, body in next, { refuse_change, refuse_assignment, protect } do setfenv(body, nothing) end
setfenv(1, nothing)

local function missing(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end

-- Builds an error reply: a code followed by a message.
local function failure(text)
  if sub(text, 1, 1) ~= '-' then
    return { err = 'ERR ' .. text }
  end
  local blank = find(text, ' ', 1, true)
  local code, message = 'ERR', sub(text, 2)
  if blank then
    code, message = sub(text, 2, blank - 1), sub(text, blank + 1)
  end
  return { err = code .. ' ' .. gsub(gsub(message, '^[\r\n]+', ''), '[\r\n]+$', '') }
end

local function fail(text) error(failure(text), 0) end

local function is_text(value) return type(value) == 'string' or type(value) == 'number' end

local function copy(module)
  local copied = {}
  for name, value in next, module do copied[name] = value end
  return copied
end

-- redis ---------------------------------------------------------------------------------------------------

local redis = {
  call = native.commands.call, pcall = native.commands.pcall, acl_check_cmd = native.commands.acl_check_cmd,
  log = native.log, sha1hex = native.sha1hex, setresp = native.setresp, set_repl = native.set_repl,
  REDIS_VERSION = native.version,
  REDIS_VERSION_NUM = native.version_number,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
}

function redis.error_reply(...)
  local text = ...
  if select('#', ...) ~= 1 or type(text) ~= 'string' then
    return failure('wrong number or type of arguments')
  end
  return failure(sub(text, 1, 1) == '-' and text or '-' .. text)
end

function redis.status_reply(...)
  local text = ...
  if select('#', ...) ~= 1 or type(text) ~= 'string' then
    return failure('wrong number or type of arguments')
  end
  return { ok = text }
end

function redis.replicate_commands() return true end
function redis.breakpoint() return false end
function redis.debug() end

-- Lua's own library ---------------------------------------------------------------------------------------

local globals = {}
for _, name in next, {
  'assert', 'error', 'getmetatable', 'ipairs', 'next', 'pairs', 'rawequal', 'rawget', 'select',
  'tonumber', 'tostring', 'type', 'gcinfo', '_VERSION',
} do
  globals[name] = lua[name]
end

-- Scripts of older versions expect a message where commands raise a table.
local function message(is_done, ...)
  local reason = ...
  if not is_done and type(reason) == 'table' and is_text(reason.err) then
    return false, reason.err
  end
  return is_done, ...
end

function globals.pcall(...) return message(pcall(...)) end

-- The error that stops a script is raised in a hook. A handler would run there too, where nothing can stop it.
globals.xpcall = guarded(lua.xpcall, function(_, handler)
  if type(handler) ~= 'function' then return end
  return function(reason)
    if native.is_stopped() then return reason end
    return handler(reason)
  end
end)

-- Lua's library converts indexes to 32 bits and calculates with them unchecked. The comparisons below are false
-- for NaN.
local INDEX_MIN, INDEX_MAX, RESULTS_MAX = -2 ^ 31, 2 ^ 31 - 2, 8000

globals.unpack = guarded(lua.unpack, function(list, first, last)
  if not (first or last) or type(list) ~= 'table' then return end
  first, last = tonumber(first or 1), tonumber(last or #list)
  if not (first and last) then return end
  if first - last >= 1 then return 1, 0 end
  if not (last - first < RESULTS_MAX) then error('too many results to unpack', 3) end
  if not (first >= INDEX_MIN and last <= INDEX_MAX) then error('index out of range in unpack', 3) end
end, 1)

local function check_writable(target)
  if protected[target] then refuse_change() end
end
globals.setmetatable = guarded(setmetatable, check_writable, 2)
globals.rawset = guarded(lua.rawset, check_writable, 3)

-- Binary chunks are rejected, because crafted bytecode can escape the sandbox.
function globals.loadstring(text, ...)
  if not is_text(text) then error("bad argument #1 to 'loadstring' (string expected, got " .. type(text) .. ')', 2) end
  if type(text) == 'string' and sub(text, 1, 1) == '\27' then
    return nil, 'attempt to load a binary chunk'
  end
  return loadstring(text, ...)
end

function globals.load(read, ...)
  if type(read) ~= 'function' then error("bad argument #1 to 'load' (function expected, got " .. type(read) .. ')', 2) end
  local parts = {}
  while true do
    local is_read, part = pcall(read)
    if not is_read then return nil, part end
    if not part or part == '' then break end
    parts[#parts + 1] = part
  end
  return globals.loadstring(concat(parts), ...)
end

function globals.collectgarbage(option, ...)
  option = option or 'collect'
  if option == 'collect' or option == 'count' or option == 'step' then
    return collectgarbage(option, ...)
  end
  return 0
end

-- Ways to search, as `native.is_affordable` numbers them.
local PLAIN, FIRST, ALL, ALL_ANCHORED = 0, 1, 2, 3

-- The matcher cannot be interrupted. It also recurses as deep as the pattern is long, which could overflow the stack.
local function check_pattern(how, text, pattern, start)
  local kind = type(text)
  if kind == 'number' then text = tostring(text) elseif kind ~= 'string' then return end
  if type(pattern) ~= 'string' or (#text < 64 and #pattern < 8) then return end
  if how ~= PLAIN and #pattern > 5000 then
    if find(pattern, '[%^%$%*%+%?%.%(%[%%%-]') then error('pattern too complex', 4) end
    if how == FIRST then how = PLAIN end
  end
  start = tonumber(start) or 1
  if start < 0 then start = #text + start + 1 end
  local skipped = start > #text and #text or start >= 1 and floor(start) - 1 or 0
  native.poll()
  if not native.is_affordable(text, pattern, how, skipped) then error('pattern too complex', 4) end
end

local strings = lua.string
strings.find = guarded(find, function(text, pattern, start, is_plain)
  check_pattern(is_plain and PLAIN or FIRST, text, pattern, start)
end)
strings.match = guarded(strings.match, function(text, pattern, start) check_pattern(FIRST, text, pattern, start) end)
strings.gmatch = guarded(strings.gmatch, function(text, pattern) check_pattern(ALL, text, pattern) end)
strings.gfind = strings.gmatch
strings.gsub = guarded(gsub, function(text, pattern, replacement)
  check_pattern(ALL_ANCHORED, text, pattern)
  -- A reference to an empty capture takes time but no memory.
  if type(text) == 'string' and type(replacement) == 'string' and #replacement >= 64 then
    if #text * select(2, gsub(replacement, '%%%d', '')) > 2 ^ 30 then error('pattern too complex', 3) end
  end
end)

-- Repeating an empty string takes no memory, but could run for seconds without being stopped.
strings.rep = guarded(strings.rep, function(text, count)
  count = tonumber(count)
  if not count then return end
  if text == '' or count < 1 then return 0 end
  if not (count <= INDEX_MAX) then error('resulting string too large', 3) end
end)

local tables = copy(lua.table)
tables.insert = guarded(tables.insert, function(list, position, _, _, count)
  if protected[list] then refuse_change() end
  -- All elements from the position on are moved, whether they exist or not.
  position = count == 3 and tonumber(position)
  if position and not (position >= -RESULTS_MAX and position <= INDEX_MAX) then
    error("bad argument #2 to 'insert' (position out of bounds)", 3)
  end
end, 2)

-- A sort can be stopped only while it runs Lua code.
local function is_less(one, other) return one < other end
tables.sort = guarded(tables.sort, function(list, compare)
  if compare ~= nil or type(list) ~= 'table' then return end
  native.poll()
  if #list > 100 and (#list > 100000 or type(list[1]) == 'string') then return is_less end
end)

local numbers = copy(lua.math)
numbers.random, numbers.randomseed = native.random, native.randomseed

-- Each coroutine counts its own instructions, so many short ones would never be stopped.
local coroutines = copy(lua.coroutine)
coroutines.create = guarded(coroutines.create, native.poll)
coroutines.wrap = guarded(coroutines.wrap, native.poll)

local cjson = copy(native.cjson)

-- Returns a module with its own settings, which replace those of `cjson` during each call.
function cjson.new()
  local module, settings = copy(cjson), ''
  local function finish(outer, is_done, ...)
    settings = native.swap_json_settings(outer)
    if not is_done then error(..., 3) end
    return ...
  end
  for name, body in next, native.cjson do
    if type(body) == 'function' then
      module[name] = function(...) return finish(native.swap_json_settings(settings), pcall(body, ...)) end
    end
  end
  return module
end

for name, module in next, {
  redis = redis, string = strings, table = tables, math = numbers, coroutine = coroutines,
  os = { clock = lua.os.clock }, cjson = cjson, cmsgpack = native.cmsgpack,
  bit = native.bit, struct = native.struct,
} do
  globals[name] = protect(module)
end
-- Valkey's name for the same table.
globals.server = globals.redis
setmetatable(globals, { __index = missing })
getmetatable('').__metatable = protect({ __index = globals.string })

local shown, shown_meta = protect(globals)
globals._G = shown

-- Libraries of functions ----------------------------------------------------------------------------------

-- Functions that the loading library has registered so far.
local registered

local function read_arguments(...)
  local count = select('#', ...)
  if count < 1 or count > 2 then fail('wrong number of arguments to redis.register_function') end
  local name, callback = ...
  if count == 2 then
    if not is_text(name) then fail('first argument to redis.register_function must be a string') end
    if type(callback) ~= 'function' then
      fail('second argument to redis.register_function must be a function')
    end
    return { name = name, callback = callback, flags = {} }
  end
  if type(name) ~= 'table' then
    fail('calling redis.register_function with a single argument is only applicable to Lua table '
      .. '(representing named arguments).')
  end
  local read = { flags = {} }
  for key, value in next, name do
    if type(key) ~= 'string' then
      fail('named argument key given to redis.register_function is not a string')
    end
    key = lower(key)
    if key == 'function_name' or key == 'description' then
      if not is_text(value) then
        fail(key .. ' argument given to redis.register_function must be a string')
      end
      read[key == 'description' and key or 'name'] = value
    elseif key == 'callback' then
      if type(value) ~= 'function' then
        fail('callback argument given to redis.register_function must be a function')
      end
      read.callback = value
    elseif key == 'flags' then
      if type(value) ~= 'table' then
        fail('flags argument to redis.register_function must be a table representing function flags')
      end
      read.flags = value
    else
      fail('unknown argument given to redis.register_function')
    end
  end
  if not read.name then fail('redis.register_function must get a function name argument') end
  if not read.callback then fail('redis.register_function must get a callback argument') end
  return read
end

local loading = {
  log = redis.log, REDIS_VERSION = redis.REDIS_VERSION, REDIS_VERSION_NUM = redis.REDIS_VERSION_NUM,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
}

function loading.register_function(...)
  if not registered then fail('redis.register_function can only be called on FUNCTION LOAD command') end
  local read = read_arguments(...)
  local refusal = native.check_function(read.name, read.flags)
  if refusal then fail(refusal) end
  for _, other in next, registered do
    if lower(other.name) == lower(read.name) then fail('Function already exists in the library') end
  end
  registered[#registered + 1] = read
end
setmetatable(loading, { __index = missing })

local shown_loading = protect(loading)
local load_globals = setmetatable({ redis = shown_loading, server = shown_loading }, { __index = missing })

-- Running -------------------------------------------------------------------------------------------------

-- Records where an error was raised.
local function locate(reason)
  if type(reason) ~= 'table' then reason = { err = 'ERR ' .. tostring(reason) } end
  local source, line = native.position()
  if source then reason.source, reason.line = source, line end
  return reason
end

local function begin_loading()
  registered, shown_meta.__index = {}, load_globals
end

-- Returns the functions that the library has registered.
local function end_loading()
  local functions = registered
  registered, shown_meta.__index = nil, globals
  return functions or {}
end

return {
  shown = shown, globals = globals, locate = locate, begin_loading = begin_loading, end_loading = end_loading,
  array_meta = (protect({ __is_cjson_array = true })),
}
