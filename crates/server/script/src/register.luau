-- `redis.register_function`, and how a library is run that calls it. `register` says what is wrong.
local register = ...
local type, tostring, pairs, lower = type, tostring, pairs, string.lower
-- A call of the global would run Luau's own function instead of the prelude's.
local xpcall = xpcall

-- Raises an error that has a code and no place.
local function refuse(text)
    error({ err = "ERR " .. text }, 0)
end

-- Numbers pass for strings.
local function text(value, wrong)
    local kind = type(value)
    if kind ~= "string" and kind ~= "number" then
        refuse(wrong)
    end
    return tostring(value)
end

local function names(flags)
    if type(flags) ~= "table" then
        refuse("flags argument to redis.register_function must be a table representing function flags")
    end
    local found = {}
    while flags[#found + 1] ~= nil do
        found[#found + 1] = text(flags[#found + 1], "unknown flag given")
    end
    return found
end

local function named(given)
    if type(given) ~= "table" then
        refuse(
            "calling redis.register_function with a single argument is only applicable to Lua table "
                .. "(representing named arguments)."
        )
    end
    local name, callback, description, flags = nil, nil, nil, {}
    for key, value in pairs(given) do
        key = lower(text(key, "named argument key given to redis.register_function is not a string"))
        if key == "function_name" then
            name = text(
                value,
                "function_name argument given to redis.register_function must be a string"
            )
        elseif key == "description" then
            description =
                text(value, "description argument given to redis.register_function must be a string")
        elseif key == "callback" then
            if type(value) ~= "function" then
                refuse("callback argument given to redis.register_function must be a function")
            end
            callback = value
        elseif key == "flags" then
            flags = names(value)
        else
            refuse("unknown argument given to redis.register_function")
        end
    end
    if not name then
        refuse("redis.register_function must get a function name argument")
    elseif not callback then
        refuse("redis.register_function must get a callback argument")
    end
    return name, callback, description, flags
end

local function positional(name, callback)
    name = text(name, "first argument to redis.register_function must be a string")
    if type(callback) ~= "function" then
        refuse("second argument to redis.register_function must be a function")
    end
    return name, callback, nil, {}
end

local function register_function(...)
    local count = select("#", ...)
    if count < 1 or count > 2 then
        refuse("wrong number of arguments to redis.register_function")
    end
    local wrong = register((count == 1 and named or positional)(...))
    if wrong then
        refuse(wrong)
    end
end

-- The text of an error, with a code.
local function report(err)
    return type(err) == "table" and err.err or "ERR " .. tostring(err)
end

return register_function,
    function(library)
        local done, why = xpcall(library, report)
        return not done and tostring(why) or nil
    end
