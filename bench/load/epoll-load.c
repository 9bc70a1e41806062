/*
 * The load generator. It must need less CPU time than the fastest server, so it only sends requests that were signed
 * beforehand, changes their bodies, lets the kernel discard the responses, and measures the time. plan.ts writes the file
 * with the requests, and program.ts starts this program.
 *
 *   epoll-load PLAN HOST,...:PORT CONNECTIONS MILLISECONDS LIMIT [cut] [tls]
 *
 * The connections go to the hosts in turn. With `tls`, any certificate is accepted, and the first handshakes are not
 * timed. Responses must then be decrypted, so the generator may need as much CPU time as the server.
 *
 * The requests are repeated until the time is over or LIMIT (unless 0) requests were sent. Requests in progress are then
 * completed, or with `cut` cancelled and counted. The result is one line of JSON. The latency includes only successful
 * responses of the expected length; all others are only counted.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

/* The format of plan.ts: little-endian, with offsets from the start of the file. */
struct request {
  uint64_t head_at, body_at, body_bytes, answer_bytes;
  uint32_t head_bytes, flags;
};
enum { answer_has_no_body = 1, body_is_in_plan = 2 };
static const uint64_t any_length = UINT64_MAX;

enum {
  window_bytes = 1 << 20, /* so large that compression in the server finds no repetition */
  stamp_every_bytes = 4096,
  max_head_bytes = 16384,
  chunk_bytes = 1 << 18,
  statuses = 600,
  max_servers = 64,
  stalled_after_ms = 120000,
};

struct connection {
  int fd;
  SSL *tls; /* NULL for plain HTTP */
  struct sockaddr_in server;
  enum { idle, sending, in_head, in_sized_body, in_chunked_body } state;
  const struct request *request;
  uint64_t started_ns, sent_bytes, stamped_bytes, received_bytes, left_bytes;
  unsigned char *window; /* part of the body: random bytes, changed for each megabyte */
  char head[max_head_bytes + 1];
  size_t head_bytes;
  char tail[5]; /* the last bytes of a chunked body */
  int status;
  bool closes;
};

static const char *plan;
static const struct request *requests;
static uint64_t request_count, sent_requests, limit, started_ns, ended_ns, deadline_ns, run_stamp, next_stamp;
static struct sockaddr_in servers[max_servers];
static int server_count;
static int epoll, active;
static float *took_ms;
static uint64_t took_count, took_capacity;
static uint64_t by_status[statuses], broken, wrong_length, cut;
static bool cuts;
static SSL_CTX *tls_context;

static void fail(const char *what) {
  fprintf(stderr, "Error: %s: %s\n", what, strerror(errno));
  exit(1);
}

static uint64_t now_ns(clockid_t clock) {
  struct timespec at;
  clock_gettime(clock, &at);
  return at.tv_sec * 1000000000ull + at.tv_nsec;
}

static void *allocate(size_t bytes) {
  void *at = malloc(bytes);
  if (at == NULL) fail("memory");
  return at;
}

static void fill_randomly(unsigned char *bytes, size_t count, uint64_t seed) {
  uint64_t state = seed | 1;
  for (size_t at = 0; at + 8 <= count; at += 8) { /* xorshift64 */
    state ^= state << 13, state ^= state >> 7, state ^= state << 17;
    memcpy(bytes + at, &state, 8);
  }
}

static void prepare_tls(void) {
  tls_context = SSL_CTX_new(TLS_client_method());
  if (tls_context == NULL) fail("TLS");
  SSL_CTX_set_mode(tls_context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);
  SSL_CTX_set_read_ahead(tls_context, 1);
  SSL_CTX_set_default_read_buffer_len(tls_context, chunk_bytes);
  signal(SIGPIPE, SIG_IGN); /* OpenSSL does not write with MSG_NOSIGNAL. */
}

static void shake_hands(struct connection *to) {
  to->tls = SSL_new(tls_context);
  if (to->tls == NULL || SSL_set_fd(to->tls, to->fd) != 1 || SSL_connect(to->tls) != 1) fail("TLS handshake");
}

/* Translates the result of SSL_read or SSL_write into that of a system call. */
static ssize_t as_system_call(struct connection *of, int result) {
  if (result > 0) return result;
  int error = SSL_get_error(of->tls, result);
  ERR_clear_error();
  errno = error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? EAGAIN : ECONNRESET;
  return -1;
}

static void open_connection(struct connection *to) {
  int one = 1;
  to->fd = socket(AF_INET, SOCK_STREAM, 0);
  if (to->fd < 0 || connect(to->fd, (struct sockaddr *)&to->server, sizeof to->server) < 0) fail("connect");
  setsockopt(to->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
  if (tls_context != NULL) shake_hands(to);
  if (fcntl(to->fd, F_SETFL, O_NONBLOCK) < 0) fail("fcntl");
  struct epoll_event event = {.events = EPOLLIN | EPOLLOUT | EPOLLET, .data.ptr = to};
  if (epoll_ctl(epoll, EPOLL_CTL_ADD, to->fd, &event) < 0) fail("epoll_ctl");
}

static void send_more(struct connection *to);
static void lose(struct connection *to);

static void next_request(struct connection *to) {
  bool over = (limit != 0 && sent_requests >= limit) || now_ns(CLOCK_MONOTONIC) >= deadline_ns;
  if (over) {
    to->state = idle;
    active--;
    return;
  }
  to->request = &requests[sent_requests++ % request_count];
  to->state = sending;
  to->sent_bytes = to->stamped_bytes = to->head_bytes = to->received_bytes = 0;
  to->started_ns = now_ns(CLOCK_MONOTONIC);
  send_more(to);
}

static void reopen(struct connection *to) {
  SSL_free(to->tls);
  close(to->fd);
  open_connection(to);
}

static void lose(struct connection *to) {
  broken++;
  reopen(to);
  next_request(to);
}

static void keep_time(uint64_t ns) {
  if (took_count == took_capacity) {
    took_capacity = took_capacity * 2 + 4096;
    took_ms = realloc(took_ms, took_capacity * sizeof *took_ms);
    if (took_ms == NULL) fail("memory");
  }
  took_ms[took_count++] = ns / 1e6f;
}

static void answered(struct connection *to) {
  const struct request *request = to->request;
  bool success = to->status >= 200 && to->status < 300;
  bool fits = request->answer_bytes == any_length || request->answer_bytes == to->received_bytes;
  by_status[to->status]++;
  if (success && fits) keep_time(now_ns(CLOCK_MONOTONIC) - to->started_ns);
  if (success && !fits) wrong_length++;
  /* If the request was rejected before its body was sent, the server would read the rest as the next request. */
  bool whole = to->sent_bytes == request->head_bytes + request->body_bytes;
  if (to->closes || !whole) reopen(to);
  next_request(to);
}

/* The contiguous bytes of the body that start at `at`. */
static struct iovec body_from(struct connection *to, uint64_t at) {
  const struct request *request = to->request;
  uint64_t left = request->body_bytes - at;
  if (request->flags & body_is_in_plan) return (struct iovec){(char *)plan + request->body_at + at, left};
  uint64_t within = at % window_bytes;
  uint64_t bytes = left < window_bytes - within ? left : window_bytes - within;
  if (bytes > 0 && at == to->stamped_bytes) {
    for (uint64_t block = 0; block < bytes; block += stamp_every_bytes) {
      uint64_t stamp[2] = {run_stamp, next_stamp++};
      memcpy(to->window + block, stamp, bytes - block < sizeof stamp ? bytes - block : sizeof stamp);
    }
    to->stamped_bytes += bytes;
  }
  return (struct iovec){to->window + within, bytes};
}

static ssize_t send_parts(struct connection *to, struct iovec parts[2]) {
  if (to->tls == NULL) return sendmsg(to->fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL);
  struct iovec part = parts[0].iov_len > 0 ? parts[0] : parts[1];
  return as_system_call(to, SSL_write(to->tls, part.iov_base, part.iov_len < chunk_bytes ? part.iov_len : chunk_bytes));
}

static void send_more(struct connection *to) {
  const struct request *request = to->request;
  uint64_t all = request->head_bytes + request->body_bytes;
  while (to->sent_bytes < all) {
    struct iovec parts[2] = {{NULL, 0}};
    uint64_t body_at = 0;
    if (to->sent_bytes < request->head_bytes)
      parts[0] = (struct iovec){(char *)plan + request->head_at + to->sent_bytes, request->head_bytes - to->sent_bytes};
    else
      body_at = to->sent_bytes - request->head_bytes;
    /* A window is changed only once, even if the first call sent only a part of the head. */
    parts[1] = body_from(to, body_at);
    ssize_t sent = send_parts(to, parts);
    if (sent < 0 && errno == EAGAIN) return;
    if (sent < 0 && to->sent_bytes == 0) return lose(to); /* closed after the last response */
    if (sent < 0) return; /* the response may still be readable; an event reports the end */
    to->sent_bytes += sent;
  }
  to->state = in_head;
}

/* The value of a header without leading spaces, or "". */
static const char *header(const struct connection *of, const char *name) {
  const char *line = strcasestr(of->head, name);
  if (line == NULL) return "";
  line += strlen(name);
  return line + strspn(line, " ");
}

static void count_chunked(struct connection *to, const char *bytes, size_t count) {
  to->received_bytes += count;
  size_t kept = count < sizeof to->tail ? sizeof to->tail - count : 0;
  memmove(to->tail, to->tail + sizeof to->tail - kept, kept);
  memcpy(to->tail + kept, bytes + count - (sizeof to->tail - kept), sizeof to->tail - kept);
}

/* Requests are not pipelined, so the last received bytes are the end of the response. */
static bool chunks_ended(const struct connection *to) {
  return to->received_bytes >= sizeof to->tail && memcmp(to->tail, "0\r\n\r\n", sizeof to->tail) == 0;
}

/* Returns false if the response is not complete yet. */
static bool head_came(struct connection *to) {
  to->head[to->head_bytes] = 0;
  char *end = strstr(to->head, "\r\n\r\n");
  if (end == NULL) return false;
  size_t rest = to->head + to->head_bytes - (end + 4);
  to->status = atoi(to->head + 9) % statuses;
  if (to->status >= 100 && to->status < 200) { /* 100 Continue */
    memmove(to->head, end + 4, rest);
    to->head_bytes = rest;
    return rest > 0 && head_came(to);
  }
  end[2] = 0; /* search for headers only in the head */
  to->closes = strncasecmp(header(to, "\r\nconnection:"), "close", 5) == 0;
  bool bodiless = (to->request->flags & answer_has_no_body) || to->status == 204 || to->status == 304;
  if (!bodiless && strncasecmp(header(to, "\r\ntransfer-encoding:"), "chunked", 7) == 0) {
    to->state = in_chunked_body;
    memset(to->tail, 0, sizeof to->tail);
    count_chunked(to, end + 4, rest);
    return chunks_ended(to);
  }
  uint64_t length = bodiless ? 0 : strtoull(header(to, "\r\ncontent-length:"), NULL, 10);
  to->state = in_sized_body;
  to->received_bytes = rest;
  to->left_bytes = length > rest ? length - rest : 0;
  return to->left_bytes == 0;
}

static ssize_t decrypt(struct connection *to, char *chunk) {
  if (to->state == in_sized_body || to->state == in_chunked_body)
    return as_system_call(to, SSL_read(to->tls, chunk, chunk_bytes));
  return as_system_call(to, SSL_read(to->tls, to->head + to->head_bytes, max_head_bytes - to->head_bytes));
}

static ssize_t receive(struct connection *to, char *chunk) {
  if (to->tls != NULL) return decrypt(to, chunk);
  if (to->state == in_sized_body) return recv(to->fd, NULL, to->left_bytes, MSG_TRUNC); /* discards the bytes without copying them */
  if (to->state == in_chunked_body) return recv(to->fd, chunk, chunk_bytes, 0);
  return recv(to->fd, to->head + to->head_bytes, max_head_bytes - to->head_bytes, 0);
}

static void receive_more(struct connection *to) {
  static char chunk[chunk_bytes];
  for (;;) {
    ssize_t got = receive(to, chunk);
    if (got < 0 && errno == EAGAIN) return;
    if (got <= 0) return lose(to);
    bool ended = false;
    if (to->state == in_sized_body) {
      to->received_bytes += got;
      to->left_bytes -= got;
      ended = to->left_bytes == 0;
    } else if (to->state == in_chunked_body) {
      count_chunked(to, chunk, got);
      ended = chunks_ended(to);
    } else {
      to->head_bytes += got;
      ended = head_came(to);
    }
    if (ended) return answered(to);
  }
}

/* Milliseconds until a connection counts as stalled, or until requests are cancelled. */
static int timeout_ms(void) {
  if (!cuts) return stalled_after_ms;
  uint64_t now = now_ns(CLOCK_MONOTONIC);
  return now >= deadline_ns ? 0 : (deadline_ns - now) / 1000000 + 1;
}

static void run(int connections) {
  struct connection *all = allocate(connections * sizeof *all);
  memset(all, 0, connections * sizeof *all);
  active = connections;
  for (int at = 0; at < connections; at++) {
    all[at].window = allocate(window_bytes);
    fill_randomly(all[at].window, window_bytes, run_stamp + at * 0x9e3779b97f4a7c15ull);
    all[at].server = servers[at % server_count];
    open_connection(&all[at]);
  }
  started_ns = now_ns(CLOCK_MONOTONIC);
  deadline_ns += started_ns;
  for (int at = 0; at < connections; at++) next_request(&all[at]);
  while (active > 0) {
    struct epoll_event events[256];
    int wait_ms = timeout_ms();
    if (wait_ms == 0) {
      cut = active;
      break;
    }
    int count = epoll_wait(epoll, events, 256, wait_ms);
    if (count == 0 && cuts) continue;
    if (count == 0) errno = ETIMEDOUT;
    if (count == 0 || (count < 0 && errno != EINTR)) fail("no answer");
    for (int at = 0; at < count; at++) {
      struct connection *to = events[at].data.ptr;
      if (to->state == sending) send_more(to);
      if (to->state != idle) receive_more(to);
    }
  }
  ended_ns = now_ns(CLOCK_MONOTONIC);
  char congestion[16] = "";
  socklen_t size = sizeof congestion;
  getsockopt(all[0].fd, IPPROTO_TCP, TCP_CONGESTION, congestion, &size);
  printf("{\"congestion\":\"%.15s\",", congestion);
}

static int by_size(const void *left, const void *right) {
  float difference = *(const float *)left - *(const float *)right;
  return (difference > 0) - (difference < 0);
}

/* Returns null if there are no successful requests. */
static const char *percentile(double share, char *text) {
  if (took_count == 0) return "null";
  double rank = took_count * share;
  uint64_t at = (uint64_t)rank < rank ? (uint64_t)rank : (uint64_t)rank - 1;
  sprintf(text, "%.4f", took_ms[rank < 1 ? 0 : at]);
  return text;
}

static void print_outcome(void) {
  char p50[32], p99[32];
  double seconds = (ended_ns - started_ns) / 1e9;
  struct rusage used;
  getrusage(RUSAGE_SELF, &used);
  double cpu = used.ru_utime.tv_sec + used.ru_stime.tv_sec + (used.ru_utime.tv_usec + used.ru_stime.tv_usec) / 1e6;
  if (took_count > 0) qsort(took_ms, took_count, sizeof *took_ms, by_size);
  printf("\"seconds\":%.6f,\"cpuSeconds\":%.3f,\"requests\":%llu,\"p50Ms\":%s,\"p99Ms\":%s,", seconds, cpu,
         (unsigned long long)took_count, percentile(0.5, p50), percentile(0.99, p99));
  printf("\"broken\":%llu,\"wrongLength\":%llu,\"cut\":%llu,\"statuses\":{", (unsigned long long)broken,
         (unsigned long long)wrong_length, (unsigned long long)cut);
  const char *comma = "";
  for (int status = 0; status < statuses; status++) {
    if (by_status[status] == 0) continue;
    printf("%s\"%d\":%llu", comma, status, (unsigned long long)by_status[status]);
    comma = ",";
  }
  printf("}}\n");
}

static void read_servers(char *text) {
  char *port = strchr(text, ':');
  errno = EINVAL;
  if (port == NULL) fail(text);
  *port++ = 0;
  for (char *host = strtok(text, ","); host != NULL && server_count < max_servers; host = strtok(NULL, ",")) {
    struct sockaddr_in *server = &servers[server_count++];
    *server = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(atoi(port))};
    if (inet_pton(AF_INET, host, &server->sin_addr) != 1) fail(host);
  }
  if (server_count == 0) fail("no host");
}

int main(int count, char **values) {
  for (int at = 6; at < count; at++) {
    if (strcmp(values[at], "cut") == 0) cuts = true;
    if (strcmp(values[at], "tls") == 0) prepare_tls();
  }
  if (count != 6 + cuts + (tls_context != NULL))
    return fprintf(stderr, "Error: use: epoll-load PLAN HOST,...:PORT CONNECTIONS MILLISECONDS LIMIT [cut] [tls]\n"), 2;
  int file = open(values[1], O_RDONLY);
  struct stat about;
  if (file < 0 || fstat(file, &about) < 0) fail(values[1]);
  plan = mmap(NULL, about.st_size, PROT_READ, MAP_SHARED | MAP_POPULATE, file, 0);
  if (plan == MAP_FAILED) fail("mmap");
  memcpy(&request_count, plan, sizeof request_count);
  requests = (const struct request *)(plan + sizeof request_count);
  read_servers(values[2]);
  deadline_ns = strtoull(values[4], NULL, 10) * 1000000ull;
  limit = strtoull(values[5], NULL, 10);
  run_stamp = now_ns(CLOCK_REALTIME);
  epoll = epoll_create1(0);
  run(atoi(values[3]));
  print_outcome();
}
