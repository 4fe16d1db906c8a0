local function f(a, ...) return arg.n, #a, 0x1F, .5e-3, 'a\u\065', [==[
]]]==] end --[[ __len ]]
local t = {1; x = -2, [3] = not nil, f"s", f{...}}
function t.a:b() for i = 1, 2, 3 do break end for k, v in pairs(t) do end end
if t and f or t then t.x, t[1] = 1 .. 2, 3 ^ 4 % 5 elseif t ~= 1 then t:b() else do end end
while false do repeat local continue until true end
return (f)(t);
