-- Settings of the lint gate for Lua.
std = "lua54"
max_line_length = 140
