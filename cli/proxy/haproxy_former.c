/*-------------------------------------------------------------------------
 *
 * haproxy_former.c
 *		Sessions that an HAProxy had before it was reloaded.
 *
 * The former process keeps them until their clients go.  The admin socket belongs to
 * the new one, which knows nothing of them; so they are found as the system sees them:
 * connections to the node's address, of other children of the same parent.
 *
 *-------------------------------------------------------------------------
 */
#include "proxies.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "../base/text.h"

#define ESTABLISHED		1

struct inodes
{
	int			n;
	int			size;
	unsigned long *inode;
};

/* Name and parent, from /proc/PID/stat */
static bool
read_process(pid_t pid, char *name, size_t size, pid_t *parent)
{
	FILE	   *file = fopen(text_format("/proc/%d/stat", (int) pid), "r");
	char		line[512];
	size_t		len;
	const char *begin;
	const char *end;
	char		state;

	if (file == NULL)
		return false;
	len = fread(line, 1, sizeof(line) - 1, file);
	fclose(file);
	line[len] = '\0';
	begin = strchr(line, '(');
	end = strrchr(line, ')');
	if (begin == NULL || end == NULL || sscanf(end + 1, " %c %d", &state, parent) != 2)
		return false;
	snprintf(name, size, "%.*s", (int) (end - begin - 1), begin + 1);
	return true;
}

/* The sockets that a process has open; false: we may not look */
static bool
add_sockets(pid_t pid, struct inodes *list)
{
	const char *path = text_format("/proc/%d/fd", (int) pid);
	DIR		   *dir = opendir(path);
	const struct dirent *entry;

	/* it may have ended meanwhile */
	if (dir == NULL)
		return errno != EACCES && errno != EPERM;
	while ((entry = readdir(dir)) != NULL)
	{
		char		target[64];
		ssize_t		len = readlink(text_format("%s/%s", path, entry->d_name), target, sizeof(target) - 1);
		unsigned long inode;

		if (len <= 0)
			continue;
		target[len] = '\0';
		if (sscanf(target, "socket:[%lu]", &inode) != 1)
			continue;
		if (list->n == list->size)
		{
			unsigned long *larger;

			list->size = list->size ? list->size * 2 : 64;
			larger = text_alloc(sizeof(*larger) * (size_t) list->size);
			if (list->n > 0)
				memcpy(larger, list->inode, sizeof(*larger) * (size_t) list->n);
			list->inode = larger;
		}
		list->inode[list->n++] = inode;
	}
	closedir(dir);
	return true;
}

/* "10.0.0.1:5432" or "[::1]:5432" as /proc/net/tcp has it: each four bytes as a number of this machine */
static const char *
kernel_address(const char *address, bool *v6)
{
	const char *colon = strrchr(address, ':');
	char		host[INET6_ADDRSTRLEN + 2];
	uint32_t	words[4] = {0};
	const char *text = "";

	if (colon == NULL || (size_t) (colon - address) >= sizeof(host))
		return NULL;
	*v6 = address[0] == '[' || strchr(address, ':') != colon;
	snprintf(host, sizeof(host), "%.*s", (int) (colon - address), address);
	host[strcspn(host, "]")] = '\0';
	if (inet_pton(*v6 ? AF_INET6 : AF_INET, host[0] == '[' ? host + 1 : host, words) != 1)
		return NULL;
	for (int i = 0; i < (*v6 ? 4 : 1); i++)
		text = text_format("%s%08X", text, words[i]);
	return text_format("%s:%04X", text, (unsigned) atoi(colon + 1));
}

/* Connections to that address among the sockets */
static int
count_connections(const char *address, const struct inodes *sockets)
{
	bool		v6 = false;
	const char *wanted = kernel_address(address, &v6);
	FILE	   *file = wanted == NULL ? NULL : fopen(v6 ? "/proc/net/tcp6" : "/proc/net/tcp", "r");
	char		line[512];
	int			n = 0;

	while (file != NULL && fgets(line, sizeof(line), file) != NULL)
	{
		char		remote[64];
		unsigned	state;
		unsigned long inode;

		if (sscanf(line, " %*s %*s %63s %x %*s %*s %*s %*s %*s %lu", remote, &state, &inode) != 3 ||
			state != ESTABLISHED || strcmp(remote, wanted) != 0)
			continue;
		for (int i = 0; i < sockets->n; i++)
			n += sockets->inode[i] == inode;
	}
	if (file != NULL)
		fclose(file);
	return n;
}

int
haproxy_former_sessions(const char *socket_path, const char *address, int timeout_ms)
{
	const char *error;
	const char *info = haproxy_command(socket_path, "show info", timeout_ms, &error);
	const char *line = info == NULL ? NULL : strstr(info, "\nPid: ");
	struct inodes sockets = {0};
	pid_t		present = line == NULL ? 0 : atoi(line + strlen("\nPid: "));
	pid_t		master;
	char		name[64];
	char		other[64];
	bool		seen = true;
	DIR		   *processes;
	const struct dirent *entry;

	/* an HAProxy in a container has its processes for itself */
	if (present == 0 || !read_process(present, name, sizeof(name), &master))
		return 0;
	processes = opendir("/proc");
	while (processes != NULL && (entry = readdir(processes)) != NULL)
	{
		pid_t		pid = isdigit((unsigned char) entry->d_name[0]) ? atoi(entry->d_name) : 0;
		pid_t		parent;

		if (pid != 0 && pid != present && read_process(pid, other, sizeof(other), &parent) && parent == master &&
			strcmp(name, other) == 0)
			seen = add_sockets(pid, &sockets) && seen;
	}
	if (processes != NULL)
		closedir(processes);
	return seen ? count_connections(address, &sockets) : -1;
}
