local function show(value)
    if type(value) == 'string' then
        return '"' .. value:gsub('[%c\\\127-\255]', function(byte)
            return ('\\%03d'):format(byte:byte())
        end) .. '"'
    elseif type(value) == 'number' then
        -- The sign of a NaN depends on the CPU.
        return value ~= value and 'nan' or ('%.17g'):format(value)
    elseif type(value) == 'boolean' or value == nil then
        return tostring(value)
    elseif type(value) ~= 'table' then
        return type(value)
    end
    local fields = {}
    for key, field in pairs(value) do
        fields[#fields + 1] = show(key) .. '=' .. show(field)
    end
    table.sort(fields)
    return '{' .. table.concat(fields, ',') .. '}'
end

local function report(succeeded, ...)
    if not succeeded then
        return 'error'
    end
    local values = {}
    for n = 1, select('#', ...) do
        values[n] = show((select(n, ...)))
    end
    return 'ok ' .. table.concat(values, ' ')
end

-- A number that is not a NaN, so that it can be made text.
local function real(number)
    return number == number and number or 0
end

-- Keeps the compiler from making a constant -0, which Lua 5.1 confuses with a constant 0.
local function id(number)
    return number
end

local n, s, t = 3, 'Hello, world 42', {5, 3, 8}
