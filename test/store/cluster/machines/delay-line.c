/*
 * Delays IP packets, for kernels without netem: delay-line DEVICE MILLISECONDS
 *
 * It creates a TUN device, and prints a line. Each packet that is routed into the device comes out of it again after
 * the delay, in order. The program and the device end when the standard input closes.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

/* A packet with segmentation offload has up to 64 KiB, and a short header that describes the offload. */
enum { MAX_PACKET_BYTES = 65536 + 256, MAX_HELD_BYTES = 1 << 30, READS_IN_A_ROW = 64 };

typedef struct Packet {
  struct Packet *next;
  double due_ms;
  size_t bytes;
  char data[];
} Packet;

static Packet *first, *last;
static size_t held_bytes;

static double now_ms(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1e3 + time.tv_nsec / 1e6;
}

/* The offloads let large packets pass whole, which saves most of the CPU time. */
static int create_device(const char *name) {
  struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
  snprintf(request.ifr_name, sizeof request.ifr_name, "%s", name);
  int device = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
  if (device < 0 || ioctl(device, TUNSETIFF, &request) < 0 || ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4) < 0)
    err(1, "the TUN device %s cannot be created", name);
  return device;
}

/* A full line drops packets, as a router does. */
static void receive(int device, double delay_ms) {
  static char buffer[MAX_PACKET_BYTES];
  for (int count = 0; count < READS_IN_A_ROW; count++) {
    ssize_t bytes = read(device, buffer, sizeof buffer);
    if (bytes < 0 && errno == EAGAIN) return;
    if (bytes < 0) err(1, "a packet cannot be read");
    if (held_bytes + bytes > MAX_HELD_BYTES) continue;
    Packet *packet = malloc(sizeof *packet + bytes);
    if (packet == NULL) err(1, "a packet cannot be kept");
    *packet = (Packet){.due_ms = now_ms() + delay_ms, .bytes = bytes};
    memcpy(packet->data, buffer, bytes);
    if (first == NULL) first = packet;
    else last->next = packet;
    last = packet;
    held_bytes += bytes;
  }
}

/* Returns the milliseconds until the next packet is due, or -1 if the line is empty. */
static int send_due(int device) {
  while (first != NULL) {
    double left_ms = first->due_ms - now_ms();
    if (left_ms > 0) return (int)left_ms + 1;
    if (write(device, first->data, first->bytes) < 0) err(1, "a packet cannot be sent");
    Packet *sent = first;
    first = sent->next;
    held_bytes -= sent->bytes;
    free(sent);
  }
  return -1;
}

int main(int count, char **args) {
  if (count != 3) errx(2, "use: delay-line DEVICE MILLISECONDS");
  int device = create_device(args[1]);
  double delay_ms = atof(args[2]);
  puts("ready");
  fflush(stdout);
  struct pollfd inputs[] = {{.fd = STDIN_FILENO, .events = POLLIN}, {.fd = device, .events = POLLIN}};
  while (inputs[0].revents == 0) {
    receive(device, delay_ms);
    poll(inputs, 2, send_due(device));
  }
  return 0;
}
