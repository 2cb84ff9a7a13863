-- Builds the read-only environment of scripts (Redis' script_lua.c). Takes the native functions, and returns the
-- values that `machine/sandbox.rs` needs.
--
-- Lua 5.1 has no read-only tables. A script gets an empty proxy instead, which forwards reads to the real table and
-- rejects writes.

local native = ...

local lua = getfenv(1)
local error, type, tostring, tonumber, select, next = error, type, tostring, tonumber, select, next
local pcall, xpcall, setmetatable, getmetatable, rawset = pcall, xpcall, setmetatable, getmetatable, rawset
local setfenv, loadstring, collectgarbage, unpack = setfenv, loadstring, collectgarbage, unpack
local find, sub, gsub, lower = string.find, string.sub, string.gsub, string.lower
local concat, insert, floor = table.concat, table.insert, math.floor

-- Files and processes stay unreachable, even if a script obtains this table.
lua.os = { clock = lua.os.clock }
for _, name in next, { 'dofile', 'loadfile', 'print', 'io', 'debug', 'package', 'require', 'module' } do
  lua[name] = nil
end

local protected = setmetatable({}, { __mode = 'k' })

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
  protected[locked], protected[shown] = true, true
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
  return { err = code .. ' ' .. gsub(message, '[\r\n]+$', '') }
end

local function fail(text) error(failure(text), 0) end

local function copy(module)
  local copied = {}
  for name, value in next, module do copied[name] = value end
  return copied
end

-- redis ---------------------------------------------------------------------------------------------------

local redis = {
  call = native.commands.call, pcall = native.commands.pcall, acl_check_cmd = native.commands.acl_check_cmd,
  REDIS_VERSION = native.version,
  REDIS_VERSION_NUM = native.version_number,
  LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
  REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
}

local function log(...)
  if select('#', ...) < 2 then fail('redis.log() requires two arguments or more.') end
  local level = tonumber((...))
  if not level then fail('First argument must be a number (log level).') end
  if not native.log(level, select(2, ...)) then fail('Invalid debug level.') end
end
redis.log = log

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then fail('wrong number of arguments') end
  return native.sha1hex(tostring((...)))
end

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

function redis.setresp(...)
  if select('#', ...) ~= 1 then fail('redis.setresp() requires one argument.') end
  if not native.setresp(tonumber((...)) or 0) then fail('RESP version must be 2 or 3.') end
end

function redis.set_repl(...)
  if select('#', ...) ~= 1 then fail('redis.set_repl() requires two arguments.') end
  local flags = tonumber((...)) or 0
  if flags < 0 or flags > 3 or floor(flags) ~= flags then
    fail('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.')
  end
  if flags ~= redis.REPL_ALL then
    fail('All writes of a script are replicated. Use REPL_ALL.')
  end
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
  if not is_done and type(reason) == 'table' and type(reason.err) == 'string' then
    return false, reason.err
  end
  return is_done, ...
end

function globals.pcall(...) return message(pcall(...)) end

-- The error that stops a script is raised in a hook. A handler would run there too, where nothing can stop it.
function globals.xpcall(...)
  local body, handler = ...
  if type(handler) ~= 'function' then return xpcall(...) end
  return xpcall(body, function(reason)
    if native.is_stopped() then return reason end
    return handler(reason)
  end)
end

-- Lua's library converts indexes to 32 bits and calculates with them unchecked. The comparisons below are false
-- for NaN.
local INDEX_MAX, RESULTS_MAX = 2 ^ 31 - 2, 8000

function globals.unpack(...)
  local list, first, last = ...
  if (first or last) and type(list) == 'table' then
    first, last = tonumber(first or 1), tonumber(last or #list)
    if first and last then
      if first - last >= 1 then return end
      if not (last - first < RESULTS_MAX) then error('too many results to unpack', 2) end
      if not (first >= -INDEX_MAX and last <= INDEX_MAX) then error('index out of range in unpack', 2) end
    end
  end
  return unpack(...)
end

function globals.setmetatable(...)
  if protected[(...)] then refuse_change() end
  return setmetatable(...)
end

function globals.rawset(...)
  if protected[(...)] then refuse_change() end
  return rawset(...)
end

-- Binary chunks are rejected, because crafted bytecode can escape the sandbox.
function globals.loadstring(text, ...)
  if type(text) == 'string' and sub(text, 1, 1) == '\27' then
    return nil, 'attempt to load a binary chunk'
  end
  return loadstring(text, ...)
end

function globals.load(read, ...)
  local parts = {}
  while true do
    local part = read()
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
  if type(text) == 'number' then text = tostring(text) end
  if type(text) ~= 'string' or type(pattern) ~= 'string' or (#text < 64 and #pattern < 8) then return end
  if how ~= PLAIN and #pattern > 5000 then
    if find(pattern, '[%^%$%*%+%?%.%(%[%%%-]') then error('pattern too complex', 3) end
    if how == FIRST then how = PLAIN end
  end
  start = tonumber(start) or 1
  if start < 0 then start = #text + start + 1 end
  local skipped = start > #text and #text or start >= 1 and floor(start) - 1 or 0
  native.poll()
  if not native.is_affordable(text, pattern, how, skipped) then error('pattern too complex', 3) end
end

local match, gmatch = lua.string.match, lua.string.gmatch
function lua.string.find(...)
  local text, pattern, start, is_plain = ...
  check_pattern(is_plain and PLAIN or FIRST, text, pattern, start)
  return find(...)
end
function lua.string.match(...) check_pattern(FIRST, ...) return match(...) end
function lua.string.gmatch(...) local text, pattern = ... check_pattern(ALL, text, pattern) return gmatch(...) end
function lua.string.gsub(...)
  local text, pattern, replacement = ...
  check_pattern(ALL_ANCHORED, text, pattern)
  -- A reference to an empty capture takes time but no memory.
  if type(text) == 'string' and type(replacement) == 'string' and #replacement >= 64 then
    if #text * select(2, gsub(replacement, '%%%d', '')) > 2 ^ 30 then error('pattern too complex', 2) end
  end
  return gsub(...)
end
lua.string.gfind = lua.string.gmatch

-- Repeating an empty string takes no memory, but could run for seconds without being stopped.
local rep = lua.string.rep
function lua.string.rep(...)
  local text, count = ...
  count = tonumber(count)
  if count then
    if text == '' or count < 1 then return rep(text, 0) end
    if not (count <= INDEX_MAX) then error('resulting string too large', 2) end
  end
  return rep(...)
end

local tables = copy(lua.table)
function tables.insert(...)
  local list, position = ...
  if protected[list] then refuse_change() end
  -- All elements from the position on are moved, whether they exist or not.
  position = select('#', ...) == 3 and tonumber(position)
  if position and not (position >= -RESULTS_MAX and position <= INDEX_MAX) then
    error("bad argument #2 to 'insert' (position out of bounds)", 2)
  end
  return insert(...)
end

-- A sort can be stopped only while it runs Lua code.
local sort = lua.table.sort
local function is_less(one, other) return one < other end
function tables.sort(...)
  local list, compare = ...
  if compare ~= nil or type(list) ~= 'table' then return sort(...) end
  native.poll()
  return sort(list, #list > (type(list[1]) == 'string' and 100 or 100000) and is_less or nil)
end

local numbers = copy(lua.math)
function numbers.random(...)
  local count, low, high = select('#', ...), ...
  local part = native.random()
  if count == 0 then return part end
  if count > 2 then error('wrong number of arguments', 2) end
  if count == 1 then low, high = 1, low end
  low, high = tonumber(low), tonumber(high)
  if not low or not high then error("bad argument #1 to 'random' (number expected)", 2) end
  low, high = floor(low), floor(high)
  if low > high then error("bad argument #" .. count .. " to 'random' (interval is empty)", 2) end
  return floor(part * (high - low + 1)) + low
end
function numbers.randomseed(seed)
  seed = tonumber(seed)
  if not seed then error("bad argument #1 to 'randomseed' (number expected)", 2) end
  native.randomseed(seed)
end

-- Each coroutine counts its own instructions, so many short ones would never be stopped.
local coroutines, create, wrap = copy(lua.coroutine), lua.coroutine.create, lua.coroutine.wrap
function coroutines.create(...) native.poll() return create(...) end
function coroutines.wrap(...) native.poll() return wrap(...) end

local cjson = copy(native.cjson)
function cjson.new() return copy(native.cjson) end

for name, module in next, {
  redis = redis, string = lua.string, table = tables, math = numbers, coroutine = coroutines,
  os = { clock = lua.os.clock }, cjson = cjson, cmsgpack = native.cmsgpack,
  bit = native.bit, struct = native.struct,
} do
  globals[name] = protect(module)
end
-- Valkey's name for the same table.
globals.server = globals.redis
setmetatable(globals, { __index = missing })
getmetatable('').__metatable = false

local shown, shown_meta = protect(globals)
rawset(globals, '_G', shown)

-- Libraries of functions ----------------------------------------------------------------------------------

-- Functions that the loading library has registered so far.
local registered

local function read_arguments(...)
  local count = select('#', ...)
  if count < 1 or count > 2 then fail('wrong number of arguments to redis.register_function') end
  local name, callback = ...
  if count == 2 then
    if type(name) ~= 'string' then fail('first argument to redis.register_function must be a string') end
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
      if type(value) ~= 'string' then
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
  log = log, REDIS_VERSION = redis.REDIS_VERSION, REDIS_VERSION_NUM = redis.REDIS_VERSION_NUM,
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

return { shown = shown, globals = globals, locate = locate, begin_loading = begin_loading, end_loading = end_loading }
