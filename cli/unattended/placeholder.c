/*-------------------------------------------------------------------------
 *
 * placeholder.c
 *		Answers on the server's port while the data directory is empty.
 *
 * A closed port says nothing about a node's data, so an empty node has to identify
 * itself.  The placeholder rejects every connection with SQLSTATE 57P03, as a server
 * does during startup, which makes clients try their next host.  The message contains
 * a digest of the node's configuration and a random token for its peers.  It also says
 * whether a cluster is trying to reach one of its members at this address.
 *
 *-------------------------------------------------------------------------
 */
#include "unattended.h"

#include <arpa/inet.h>
#include <errno.h>
#include <openssl/sha.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../../core/base/placeholder.h"
#include "../base/clock.h"
#include "../base/process.h"
#include "../server/connection.h"

#define WANTED_MS			10000
#define DIGEST_BYTES		8
#define CLIENT_TIMEOUT_US	500000

/* From the frontend/backend protocol */
#define MAX_STARTUP_PACKET	10000
#define SSL_REQUEST			80877103
#define GSSENC_REQUEST		80877104

struct service
{
	int			listener;
	SSL_CTX    *tls;			/* NULL: TLS is declined */
	struct text_buffer response;
	struct text_buffer wanted_response;
};

/* Part of the startup packet of a connection between nodes */
static const char link_parameter[] = "application_name\0multimaster node ";

/* The message of that peer, up to its token */
static const char *
message_prefix(const struct node_run *r, int peer)
{
	const char *text = text_format("%d\n%s\n%s", peer, r->database, r->role);
	unsigned char digest[SHA256_DIGEST_LENGTH];
	const char *hex = "";

	for (int i = 0; i < r->npeers; i++)
		text = text_format("%s\n%s", text, r->peer[i].name);
	SHA256((const unsigned char *) text, strlen(text), digest);
	for (int i = 0; i < DIGEST_BYTES; i++)
		hex = text_format("%s%02x", hex, digest[i]);
	return text_format(PLACEHOLDER_MESSAGE " (%s/", hex);
}

bool
placeholder_answered(const char *error)
{
	return strstr(error, PLACEHOLDER_MESSAGE) != NULL;
}

bool
placeholder_is_wanted(const char *error)
{
	return strstr(error, PLACEHOLDER_WANTED) != NULL;
}

const char *
placeholder_token(const struct node_run *r, int peer, const char *error)
{
	const char *prefix = message_prefix(r, peer);
	const char *found = strstr(error, prefix);

	if (found == NULL)
		return NULL;
	found += strlen(prefix);
	return text_format("%.*s", (int) strcspn(found, ")"), found);
}

static struct text_buffer
error_response(const char *message)
{
	const char *fields[] = {"SFATAL", "VFATAL", "C57P03", text_format("M%s", message), ""};
	struct text_buffer response = {0};
	uint32_t	length;

	text_add(&response, "E\0\0\0\0", 1 + sizeof(length));
	for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++)
		text_add(&response, fields[i], strlen(fields[i]) + 1);
	length = htonl((uint32_t) response.len - 1);
	memcpy(response.data + 1, &length, sizeof(length));
	return response;
}

/* A client that requires TLS does not try its next host if TLS is declined. */
static SSL_CTX *
load_certificate(const struct node_run *r)
{
	SSL_CTX    *tls = r->cert_file != NULL && r->key_file != NULL ? SSL_CTX_new(TLS_server_method()) : NULL;
	static char no_passphrase[] = "";

	if (tls == NULL)
		return NULL;
	SSL_CTX_set_default_passwd_cb_userdata(tls, no_passphrase);
	if (SSL_CTX_use_certificate_chain_file(tls, r->cert_file) == 1 && SSL_CTX_use_PrivateKey_file(tls, r->key_file, SSL_FILETYPE_PEM) == 1)
		return tls;
	warning("could not load %s and %s, so this node declines TLS while it waits for its peers", r->cert_file, r->key_file);
	SSL_CTX_free(tls);
	return NULL;
}

static bool
read_exactly(BIO *client, void *data, size_t length)
{
	for (size_t done = 0, got; done < length; done += got)
		if (BIO_read_ex(client, (char *) data + done, length - done, &got) != 1)
			return false;
	return true;
}

/* Negotiates encryption, which can replace *client, then consumes the startup packet */
static bool
read_startup(BIO **client, SSL_CTX *tls, int64_t *wanted_until)
{
	for (int packet = 0; packet < 3; packet++)
	{
		uint32_t	body[MAX_STARTUP_PACKET / sizeof(uint32_t)];
		uint32_t	length;
		bool		encrypt;

		if (!read_exactly(*client, &length, sizeof(length)))
			return false;
		length = ntohl(length) - (uint32_t) sizeof(length);
		if (length < sizeof(body[0]) || length > sizeof(body) || !read_exactly(*client, body, length))
			return false;
		if (memmem(body, length, link_parameter, sizeof(link_parameter) - 1) != NULL)
			*wanted_until = clock_ms() + WANTED_MS;
		if (ntohl(body[0]) != SSL_REQUEST && ntohl(body[0]) != GSSENC_REQUEST)
			return true;
		encrypt = tls != NULL && ntohl(body[0]) == SSL_REQUEST;
		if (BIO_write(*client, encrypt ? "S" : "N", 1) != 1)
			return false;
		if (encrypt)
		{
			*client = BIO_push(BIO_new_ssl(tls, 0), *client);
			tls = NULL;
		}
	}
	return false;
}

static int
serve(void *arg)
{
	const struct service *service = arg;
	const struct timeval timeout = {.tv_usec = CLIENT_TIMEOUT_US};
	struct pollfd waiting = {.fd = service->listener,.events = POLLIN};
	int64_t		wanted_until = 0;

	signal(SIGPIPE, SIG_IGN);
	while (poll(&waiting, 1, -1) >= 0 || errno == EINTR)
	{
		int			fd = accept(service->listener, NULL, NULL);
		BIO		   *client;

		if (fd < 0)
			continue;
		client = BIO_new_socket(fd, BIO_NOCLOSE);
		if (client != NULL && setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof(timeout)) == 0 &&
			read_startup(&client, service->tls, &wanted_until))
		{
			const struct text_buffer *response = clock_ms() < wanted_until ? &service->wanted_response : &service->response;

			(void) BIO_write(client, response->data, (int) response->len);
		}
		BIO_free_all(client);
		close(fd);
	}
	return fail(MTM_EXIT_INTERNAL, "could not wait for connections: %s", strerror(errno));
}

enum mtm_exit
placeholder_start(const struct node_run *r, struct placeholder *p)
{
	struct service service;
	pid_t		pid;

	p->token = make_password();
	if (p->token == NULL)
		return fail(MTM_EXIT_INTERNAL, "could not get random bytes");
	service.response = error_response(text_format("%s%s)", message_prefix(r, r->self), p->token));
	service.wanted_response = error_response(text_format("%s%s)" PLACEHOLDER_WANTED, message_prefix(r, r->self), p->token));
	service.listener = port_listen(r->s.port);
	if (service.listener < 0)
		return fail(MTM_EXIT_CONFIG, "could not listen on port %d: %s", r->s.port, strerror(errno));
	service.tls = load_certificate(r);
	pid = process_start_worker(serve, &service);
	SSL_CTX_free(service.tls);
	close(service.listener);
	if (pid < 0)
		return fail(MTM_EXIT_INTERNAL, "could not start a process: %s", strerror(errno));
	p->pid = pid;
	return MTM_EXIT_OK;
}

void
placeholder_stop(struct placeholder *p)
{
	if (p->pid == 0)
		return;
	kill(p->pid, SIGKILL);
	(void) process_wait(p->pid);
	p->pid = 0;
}
