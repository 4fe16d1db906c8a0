-- What an expression gives, as text: odd bytes by number, and tables with their keys in order.
local function show(value)
    if type(value) == 'string' then
        return '"' .. value:gsub('[%c\\\127-\255]', function(byte)
            return ('\\%03d'):format(byte:byte())
        end) .. '"'
    elseif value == cjson.null then
        return 'null'
    elseif type(value) ~= 'table' then
        return (tostring(value):gsub('0x%x+', '0x'))
    end
    local fields = {}
    for key, field in pairs(value) do
        fields[#fields + 1] = show(key) .. '=' .. show(field)
    end
    table.sort(fields)
    return '{' .. table.concat(fields, ',') .. '}'
end

local function all(...)
    local values = {}
    for n = 1, select('#', ...) do
        values[n] = show((select(n, ...)))
    end
    return table.concat(values, ' ')
end
