/*-------------------------------------------------------------------------
 *
 * cancel_script.c
 *		The Lua script with which HAProxy sends a cancel request to every node.
 *
 * A cancel request arrives on a new connection, and HAProxy cannot know which
 * node has the session.  Sending it to all is safe, because a server acts only
 * if both the process ID and the random key match.  HAProxy's configuration
 * language cannot copy a request, nor can it contain Lua; hence a second file.
 *
 *-------------------------------------------------------------------------
 */
#include "proxy_config.h"

const char	haproxy_cancel_script[] =
	"-- Made by \"mtm proxy config haproxy\".  Sends a PostgreSQL cancel request to every node.\n"
	"\n"
	"-- The header, a process ID, and a key of 4 to 256 bytes\n"
	"local MIN_LENGTH, MAX_LENGTH = 16, 268\n"
	"\n"
	"-- A server closes the connection when it has signaled the session.\n"
	"local function forward(address, request)\n"
	"    local socket = core.tcp()\n"
	"    socket:settimeout(2)\n"
	"    if socket:connect(address) and socket:send(request) then\n"
	"        socket:receive(1)\n"
	"    end\n"
	"    socket:close()\n"
	"end\n"
	"\n"
	"core.register_service(\"mtm_cancel\", \"tcp\", function(client)\n"
	"    local request = client:receive(4)\n"
	"    local length = string.unpack(\">I4\", request)\n"
	"    if length < MIN_LENGTH or length > MAX_LENGTH then return end\n"
	"    request = request .. client:receive(length - 4)\n"
	"\n"
	"    -- In parallel, so that a node that hangs does not delay the others.\n"
	"    -- Every node that can have sessions is up or draining for readers.\n"
	"    local pending = 0\n"
	"    for _, server in pairs(core.backends.readers_nodes.servers) do\n"
	"        if server:get_stats().status ~= \"DOWN\" then\n"
	"            pending = pending + 1\n"
	"            core.register_task(function()\n"
	"                pcall(forward, server:get_addr(), request)\n"
	"                pending = pending - 1\n"
	"            end)\n"
	"        end\n"
	"    end\n"
	"\n"
	"    -- If the client continued earlier, the request could cancel its next statement.\n"
	"    while pending > 0 do core.msleep(1) end\n"
	"end)\n";
