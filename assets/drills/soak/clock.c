/* Preloaded into the programs of the soak: sets the wall clock and the monotonic clock ahead by the seconds in the
 * file that SOAK_CLOCK names. All programs map that file, so their clocks jump together. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* The function of the C library that this file hides. */
#define REAL(name) ({ \
    static __typeof__(&name) real; \
    if (!real) \
        real = (__typeof__(&name))dlsym(RTLD_NEXT, #name); \
    real; \
})

/* The allocator may read a clock before the constructor has run. */
static const int64_t not_ahead;
static const volatile int64_t *ahead_s = &not_ahead;

__attribute__((constructor)) static void map_clock(void) {
    const char *path = getenv("SOAK_CLOCK");
    int fd = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    void *mapped = mmap(NULL, sizeof *ahead_s, PROT_READ, MAP_SHARED, fd, 0);
    if (mapped == MAP_FAILED) {
        perror("cannot map the file in SOAK_CLOCK");
        _exit(1);
    }
    close(fd);
    ahead_s = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int result = REAL(clock_gettime)(clock, now);
    int is_cpu_time = clock < 0 || clock == CLOCK_PROCESS_CPUTIME_ID || clock == CLOCK_THREAD_CPUTIME_ID;
    if (result == 0 && !is_cpu_time)
        now->tv_sec += *ahead_s;
    return result;
}

/* Rust's timed waits give the kernel a deadline, which must be on the kernel's clock. All other waits are relative. */
long syscall(long number, ...) {
    long arguments[6];
    va_list list;
    va_start(list, number);
    for (int index = 0; index < 6; index++)
        arguments[index] = va_arg(list, long);
    va_end(list);

    struct timespec deadline;
    if (number == SYS_futex && ((int)arguments[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET && arguments[3]) {
        deadline = *(const struct timespec *)arguments[3];
        deadline.tv_sec -= *ahead_s;
        /* The kernel refuses a negative time, which a jump since the caller read the clock can cause. */
        if (deadline.tv_sec < 0)
            deadline.tv_sec = 0;
        arguments[3] = (long)&deadline;
    }
    return REAL(syscall)(number, arguments[0], arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]);
}
