-- What Redis gives scripts beside commands, and how errors come out of them. Errors of commands are
-- tables with a text in `err`; `plain` takes the text out of errors that libraries raise.
local native, info, yieldable = ...
local raw_xpcall, select, unpack = xpcall, select, unpack
local create, resume, running = coroutine.create, coroutine.resume, coroutine.running
local yield = coroutine.yield
local NOWHERE = 1000000
local FULL = "not enough memory"
local READONLY = "attempt to modify a readonly table"

local function pack(...)
    return { n = select("#", ...), ... }
end

-- An error as the script's own handlers are to see it. `level`: who raised it.
local function tidy(err, level)
    if err == FULL then
        -- Nothing more can be made of it.
        return err
    elseif type(err) == "userdata" then
        local text = native.plain(err)
        if text then
            local source, line = info(level + 2, "sl")
            if line and line > 0 then
                text = source .. ":" .. line .. ": " .. text
            end
            return text
        end
    elseif type(err) == "string" then
        if string.sub(err, -#READONLY) == READONLY then
            return string.sub(err, 1, -#READONLY - 1) .. "A" .. string.sub(READONLY, 2)
        end
        return native.reword(err) or err
    end
    return err
end

local function caught(err)
    return tidy(err, 2)
end

-- Scripts from before errors were tables get the text.
local function settle(done, ...)
    local err = ...
    if not done and type(err) == "table" and type(rawget(err, "err")) == "string" then
        return false, err.err
    end
    return done, ...
end

function pcall(f, ...)
    return settle(raw_xpcall(f, caught, ...))
end

function xpcall(f, handler, ...)
    return raw_xpcall(f, function(err)
        return handler(tidy(err, 2))
    end, ...)
end

-- A script that has taken its share pauses as a whole: whoever has resumed the thread that was
-- running passes it on.
local function go(thread, ...)
    if not yieldable() then
        -- This thread could not pass a pause on, so the other one must not pause.
        native.pin(1)
        local got = pack(resume(thread, ...))
        native.pin(-1)
        return got
    end
    local got = pack(resume(thread, ...))
    while native.paused() do
        yield()
        got = pack(resume(thread))
    end
    return got
end

function coroutine.resume(thread, ...)
    local got = go(thread, ...)
    if not got[1] then
        got[2] = tidy(got[2], NOWHERE)
    end
    return unpack(got, 1, got.n)
end

function coroutine.wrap(f)
    local thread = create(f)
    return function(...)
        local got = go(thread, ...)
        if not got[1] then
            error(tidy(got[2], NOWHERE), 0)
        end
        return unpack(got, 2, got.n)
    end
end

-- The thread that runs all scripts.
local outermost

function coroutine.yield(...)
    if running() == outermost then
        error("attempt to yield across metamethod/C-call boundary", 0)
    end
    return yield(...)
end

-- Raises an error that has a code and no place.
local function refuse(text)
    error({ err = "ERR " .. text }, 0)
end

function redis.error_reply(...)
    local text = ...
    if select("#", ...) ~= 1 or type(text) ~= "string" then
        return { err = "ERR wrong number or type of arguments" }
    end
    return { err = native.error_text(text) }
end

function redis.status_reply(...)
    local text = ...
    if select("#", ...) ~= 1 or type(text) ~= "string" then
        return { err = "ERR wrong number or type of arguments" }
    end
    return { ok = text }
end

function redis.sha1hex(...)
    if select("#", ...) ~= 1 then
        refuse("wrong number of arguments")
    end
    local text = ...
    local kind = type(text)
    return native.sha1hex((kind == "string" or kind == "number") and tostring(text) or "")
end

function redis.log(...)
    local count = select("#", ...)
    if count < 2 then
        refuse("redis.log() requires two arguments or more.")
    end
    local level = tonumber((...))
    if not level then
        refuse("First argument must be a number (log level).")
    elseif level < 0 or level > 3 then
        refuse("Invalid debug level.")
    end
    local words = {}
    for index = 2, count do
        local word = select(index, ...)
        if type(word) == "string" or type(word) == "number" then
            words[#words + 1] = tostring(word)
        end
    end
    native.log(level, table.concat(words, " "))
end

function redis.setresp(...)
    if select("#", ...) ~= 1 then
        refuse("redis.setresp() requires one argument.")
    end
    local version = tonumber((...))
    if version ~= 2 and version ~= 3 then
        refuse("RESP version must be 2 or 3.")
    end
    native.setresp(version)
end

function redis.set_repl(...)
    if select("#", ...) ~= 1 then
        refuse("redis.set_repl() requires two arguments.")
    end
    local flags = tonumber((...)) or 0
    if flags < 0 or flags > 3 then
        refuse("Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.")
    end
    native.set_repl(flags % 2 >= 1, flags >= 2)
end

function redis.acl_check_cmd(...)
    local words = pack(...)
    if words.n == 0 then
        refuse("Please specify at least one argument for this redis lib call")
    end
    for index = 1, words.n do
        local kind = type(words[index])
        if kind ~= "string" and kind ~= "number" then
            refuse("Lua redis lib command arguments must be strings or integers")
        end
        words[index] = tostring(words[index])
    end
    local may = native.may_run(words)
    if may == nil then
        refuse("Invalid command passed to redis.acl_check_cmd()")
    end
    return may
end

function redis.replicate_commands()
    return true
end

function redis.breakpoint()
    return false
end

function redis.debug() end

-- The error of a script as its caller gets it, with the place.
local function report(err)
    err = tidy(err, 2)
    if err == FULL then
        return err
    elseif type(err) ~= "table" then
        err = { err = "ERR " .. tostring(err) }
    end
    -- Whoever called what raised it, if that is a function of the machine's or of ours.
    local level, source, line = 1, nil, nil
    repeat
        level = level + 1
        source, line = info(level, "sl")
    until source ~= "[C]" and source ~= "redis"
    if source then
        err.source, err.line = "@" .. source, line
    end
    return err
end

-- A global that is not there.
local function missing(_, name)
    error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end

return missing, function(f, ...)
    outermost = outermost or running()
    return raw_xpcall(f, report, ...)
end
