// delay DEVICE MICROSECONDS: creates a TUN device, and returns each packet to it after this time, in order.
// Needs no netem, and costs far less CPU time than the relay of the lab.
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <poll.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

enum { PACKETS_MAX = 1024, NS_PER_S = 1000000000 };

// A ring buffer of the delayed packets. While it is full, packets wait in the queue of the device.
static struct packet {
    int64_t due_ns;
    ssize_t length;
    char bytes[1 << 16];
} ring[PACKETS_MAX];

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * NS_PER_S + now.tv_nsec;
}

int main(int argc, char **argv) {
    if (argc != 3) return fputs("usage: delay DEVICE MICROSECONDS\n", stderr), 2;
    int64_t delay_ns = atoll(argv[2]) * 1000;
    struct ifreq device = {.ifr_flags = IFF_TUN | IFF_NO_PI};
    snprintf(device.ifr_name, IFNAMSIZ, "%s", argv[1]);
    int tun = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    if (tun < 0 || ioctl(tun, TUNSETIFF, &device)) return perror("/dev/net/tun"), 1;
    prctl(PR_SET_TIMERSLACK, 1);
    // Only root gets real-time priority. Without it, the delay grows while all cores are busy.
    sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
    uint64_t received = 0;
    uint64_t sent = 0;
    for (;;) {
        struct packet *oldest = &ring[sent % PACKETS_MAX];
        int64_t wait_ns = sent == received ? NS_PER_S : oldest->due_ns - now_ns();
        if (wait_ns <= 0) {
            if (write(tun, oldest->bytes, oldest->length) < 0) return perror("write"), 1;
            sent++;
            continue;
        }
        struct pollfd input = {.fd = received - sent < PACKETS_MAX ? tun : -1, .events = POLLIN};
        if (ppoll(&input, 1, &(struct timespec){wait_ns / NS_PER_S, wait_ns % NS_PER_S}, 0) <= 0) continue;
        // A device that is not up yet reports an error at once.
        if (input.revents & POLLERR) {
            usleep(1000);
            continue;
        }
        struct packet *newest = &ring[received++ % PACKETS_MAX];
        newest->due_ns = now_ns() + delay_ns;
        newest->length = read(tun, newest->bytes, sizeof newest->bytes);
        if (newest->length < 0) return perror("read"), 1;
    }
}
