// A library for LD_PRELOAD that shifts the system clock, and makes one file operation fail.
//
// CLOCK_LINK       a symbolic link whose text is the offset of the clock, in seconds
// FAULT_DIRECTORY  only operations on files below it are counted
// FAULT_CALLS      only the functions with these names are counted, separated by spaces
// FAULT_INDEX      how many of them succeed first
// FAULT_KILLS      if set, the process is killed instead
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

int clock_gettime(clockid_t clock, struct timespec *time) {
  // The allocator calls this, and dlsym() may allocate.
  int result = syscall(SYS_clock_gettime, clock, time);
  const char *link = getenv("CLOCK_LINK");
  char offset[32] = "";
  if (clock == CLOCK_REALTIME && link && readlink(link, offset, sizeof offset - 1) > 0) {
    time->tv_sec += atol(offset);
  }
  return result;
}

static int fails(const char *call, const char *path) {
  static atomic_int count;
  const char *directory = getenv("FAULT_DIRECTORY");
  if (!directory || !strstr(path, directory) || !strstr(getenv("FAULT_CALLS"), call) ||
      count++ != atoi(getenv("FAULT_INDEX"))) {
    return 0;
  }
  dprintf(STDERR_FILENO, "Injected fault: %s %s\n", call, path);
  if (getenv("FAULT_KILLS")) {
    kill(getpid(), SIGKILL);
  }
  errno = EIO;
  return 1;
}

static int fails_on(const char *call, int file) {
  char link[32], path[4096] = "";
  snprintf(link, sizeof link, "/proc/self/fd/%d", file);
  return readlink(link, path, sizeof path - 1) > 0 && fails(call, path);
}

int open64(const char *path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  mode_t mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(arguments, mode_t) : 0;
  va_end(arguments);
  return fails("open64", path) ? -1 : REAL(open64)(path, flags, mode);
}

struct dirent64 *readdir64(DIR *directory) {
  // Each later call of a listing would fail in the same way.
  int is_first = telldir(directory) == 0;
  return is_first && fails_on("listing", dirfd(directory)) ? NULL : REAL(readdir64)(directory);
}

ssize_t read(int file, void *bytes, size_t size) {
  return fails_on("read", file) ? -1 : syscall(SYS_read, file, bytes, size);
}

ssize_t write(int file, const void *bytes, size_t size) {
  return fails_on("write", file) ? -1 : syscall(SYS_write, file, bytes, size);
}

int fsync(int file) { return fails_on("fsync", file) ? -1 : REAL(fsync)(file); }

int mkdir(const char *path, mode_t mode) {
  return fails("mkdir", path) ? -1 : REAL(mkdir)(path, mode);
}

int rename(const char *from, const char *to) {
  return fails("rename", to) ? -1 : REAL(rename)(from, to);
}

int linkat(int from_directory, const char *from, int directory, const char *to, int flags) {
  return fails("linkat", to) ? -1 : REAL(linkat)(from_directory, from, directory, to, flags);
}

int unlink(const char *path) {
  // A name with '#' is that of a temporary file.
  const char *call = strchr(path, '#') ? "cleanup" : "unlink";
  return fails(call, path) ? -1 : REAL(unlink)(path);
}
