/*-------------------------------------------------------------------------
 *
 * haproxy_former.c
 *		Counts the sessions that old HAProxy processes still hold after a reload.
 *
 * After a reload, the old process keeps its sessions until their clients disconnect.  The admin socket
 * belongs to the new process, which does not report them.  We therefore find them in /proc, as TCP
 * connections to the node's address that belong to siblings of the new process.
 *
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

/* Reads a process's name and parent PID from /proc/PID/stat */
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

/*
 * Adds the inodes of a process's open sockets to the list.  Returns false if we lack the permission to
 * read them.
 */
static bool
add_sockets(pid_t pid, struct inodes *list)
{
	const char *path = text_format("/proc/%d/fd", (int) pid);
	DIR		   *dir = opendir(path);
	const struct dirent *entry;

	/* A process that has exited in the meantime is not an error. */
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

/*
 * Converts "10.0.0.1:5432" or "[::1]:5432" to the format of /proc/net/tcp, which prints each four bytes
 * of the address as a hexadecimal number in host byte order.  Returns NULL if the address is invalid.
 */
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

/* Counts the given sockets that have an established TCP connection to the address */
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

	/* The PID may not be visible to us, for example if HAProxy runs in a container. */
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
