// slow_sync FILE COMMAND...: becomes the command, and delays each of its syncs by the microseconds that FILE holds then.
// A seccomp filter stops the system call itself, since Go does not call the C library. Needs Linux 5.19.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

// At most this many syncs are delayed side by side; a further one waits until one of them has ended.
enum { SYNCS_AT_ONCE = 16 };

static const char *delay_file;
static int listener;

// Returns the delay that FILE holds now, or 0 if the file is missing.
static unsigned delay_us(void) {
    unsigned us;
    FILE *file = fopen(delay_file, "r");
    if (!file) return 0;
    if (fscanf(file, "%u", &us) != 1) us = 0;
    fclose(file);
    return us;
}

static void *delay_syncs(void *unused) {
    static pthread_mutex_t receiver = PTHREAD_MUTEX_INITIALIZER;
    for (;;) {
        struct seccomp_notif call = {0};
        pthread_mutex_lock(&receiver);
        int error = ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) ? errno : 0;
        pthread_mutex_unlock(&receiver);
        // A signal has interrupted the sync, which then starts again.
        if (error == ENOENT || error == EINTR) continue;
        if (error) perror("slow_sync: receive a system call"), exit(1);
        usleep(delay_us());
        struct seccomp_notif_resp proceed = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &proceed);
    }
    return unused;
}

int main(int argc, char **argv) {
    if (argc < 3) return fputs("usage: slow_sync FILE COMMAND...\n", stderr), 2;
    delay_file = argv[1];
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    // As on a real disk, only a fatal signal ends the wait.
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
    if (listener < 0) return perror("slow_sync: seccomp"), 1;
    pid_t command = getpid();
    pid_t child = fork();
    if (child < 0) return perror("slow_sync: fork"), 1;
    // The command keeps the process ID, so that the caller's signals reach it.
    if (child > 0) return execvp(argv[2], argv + 2), perror(argv[2]), 1;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != command) return 0;
    pthread_t thread;
    for (int count = 1; count < SYNCS_AT_ONCE; count++) pthread_create(&thread, 0, delay_syncs, 0);
    delay_syncs(0);
}
