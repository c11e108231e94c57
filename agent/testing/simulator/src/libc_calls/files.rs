//! The calls that take any kind of descriptor, and those for real files.

use std::ffi::{CStr, OsStr};
use std::fs::{File, Metadata};
use std::io::{self, IoSlice};
use std::mem::ManuallyDrop;
use std::os::fd::{FromRawFd, IntoRawFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::slice;

use libc::{
    EINVAL, EIO, F_DUPFD, F_DUPFD_CLOEXEC, F_GETFD, F_GETFL, F_SETFD, F_SETFL, FIONBIO, O_APPEND, O_CREAT, O_NONBLOCK,
    O_RDWR, SEEK_CUR, SEEK_END, c_char, c_int, c_ulong, c_void, iovec, mode_t, off_t, off64_t,
};

use super::is_virtual;
use super::sockets::{receive, send_to};
use crate::capacity::{BLOCK_BYTES, Blocks};
use crate::chaos::preemption_point;
use crate::descriptors::Object;
use crate::disk;
use crate::kernel::{self, Result};

pub(crate) fn close_real(fd: c_int) {
    unsafe { real!(close(fd: c_int) -> c_int) };
}

pub(crate) fn metadata_of(fd: c_int) -> Result<Metadata> {
    ManuallyDrop::new(unsafe { File::from_raw_fd(fd) }).metadata().map_err(|_| EIO)
}

/// Opens a file without a name that has this text.
fn open_text(text: &str) -> Result<isize> {
    let fd = checked(unsafe { libc::memfd_create(c"simulated".as_ptr(), libc::MFD_CLOEXEC) } as isize)?;
    let file = unsafe { File::from_raw_fd(fd as c_int) };
    file.write_all_at(text.as_bytes(), 0).map_err(|_| EIO)?;
    Ok(file.into_raw_fd() as isize)
}

pub(super) unsafe fn bytes<'a>(buffer: *const c_void, length: usize) -> &'a [u8] {
    if length == 0 { &[] } else { unsafe { slice::from_raw_parts(buffer.cast(), length) } }
}

pub(super) unsafe fn bytes_mut<'a>(buffer: *mut c_void, length: usize) -> &'a mut [u8] {
    if length == 0 { &mut [] } else { unsafe { slice::from_raw_parts_mut(buffer.cast(), length) } }
}

pub(super) unsafe fn gather(parts: *const iovec, count: usize) -> Vec<u8> {
    // `IoSlice` has the layout of `iovec`.
    let parts = unsafe { slice::from_raw_parts(parts.cast::<IoSlice>(), count) };
    parts.iter().map(|part| &**part).collect::<Vec<_>>().concat()
}

/// Returns the first of the buffers that has room. Filling only that one is a short read.
pub(super) unsafe fn first_buffer<'a>(parts: *const iovec, count: usize) -> &'a mut [u8] {
    let first = unsafe { slice::from_raw_parts(parts, count) }.iter().find(|part| part.iov_len > 0);
    first.map_or(&mut [], |part| unsafe { bytes_mut(part.iov_base, part.iov_len) })
}

unsafe fn as_path<'a>(path: *const c_char) -> &'a Path {
    Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()))
}

fn checked(result: isize) -> Result<isize> {
    if result < 0 { Err(io::Error::last_os_error().raw_os_error().unwrap_or(EINVAL)) } else { Ok(result) }
}

fn read_any(fd: c_int, into: &mut [u8]) -> Result<isize> {
    if is_virtual(fd) {
        return receive(fd, into, 0).map(|(length, _)| length);
    }
    kernel::with(|kernel| {
        checked(unsafe { libc::read(kernel.process().redirect(fd), into.as_mut_ptr().cast(), into.len()) })
    })
}

fn write_any(fd: c_int, bytes: &[u8]) -> Result<isize> {
    if !is_virtual(fd) {
        return write_real(fd, bytes);
    }
    let is_counted = kernel::with(|kernel| {
        let id = kernel.object_id(fd)?;
        let Object::EventFd(count) = kernel.object(id)? else { return Ok(false) };
        *count += 1;
        kernel.notify(id);
        Result::Ok(true)
    })?;
    if !is_counted {
        return send_to(fd, bytes, 0, None);
    }
    preemption_point();
    Ok(bytes.len() as isize)
}

fn write_real(fd: c_int, bytes: &[u8]) -> Result<isize> {
    kernel::with(|kernel| {
        if kernel.files.contains_key(&fd) {
            let appends = unsafe { libc::fcntl(fd, F_GETFL) } & O_APPEND != 0;
            // A pipe or a device has no position.
            if let Ok(start) = u64::try_from(unsafe { libc::lseek64(fd, 0, if appends { SEEK_END } else { SEEK_CUR }) })
            {
                kernel.before_write(fd, start..start + bytes.len() as u64)?;
            }
        }
        checked(unsafe { libc::write(kernel.process().redirect(fd), bytes.as_ptr().cast(), bytes.len()) })
    })
}

fn set_nonblocking(fd: c_int, is_nonblocking: bool) -> Result<c_int> {
    kernel::with(|kernel| {
        kernel.socket(kernel.object_id(fd)?)?.is_nonblocking = is_nonblocking;
        Ok(0)
    })
}

replace! {
    fn open64(path: *const c_char, flags: c_int, mode: mode_t) -> c_int {
        kernel::with(|kernel| {
            let open = || checked(libc::open64(path, flags, mode) as isize);
            let creates = flags & O_CREAT != 0 && !as_path(path).exists();
            let fd = match kernel.capacity().memory_file(as_path(path)) {
                Some(text) => open_text(&text),
                None if creates => kernel.change_entries(&[as_path(path)], open),
                None => open(),
            }? as c_int;
            kernel.files.insert(fd, kernel.scheduler.current().process);
            Ok(fd)
        })
    }

    fn rename(from: *const c_char, to: *const c_char) -> c_int {
        let rename = || checked(libc::rename(from, to) as isize);
        kernel::with(|kernel| kernel.change_entries(&[as_path(from), as_path(to)], rename)).map(|_| 0)
    }

    fn unlink(path: *const c_char) -> c_int {
        let unlink = || checked(libc::unlink(path) as isize);
        kernel::with(|kernel| kernel.change_entries(&[as_path(path)], unlink)).map(|_| 0)
    }

    fn close(fd: c_int) -> c_int {
        kernel::with(|kernel| {
            if is_virtual(fd) {
                return kernel.close(fd).map(|()| 0);
            }
            kernel.files.remove(&fd);
            checked(libc::close(fd) as isize).map(|_| 0)
        })
    }

    fn read(fd: c_int, buffer: *mut c_void, length: usize) -> isize {
        read_any(fd, bytes_mut(buffer, length))
    }

    fn readv(fd: c_int, parts: *const iovec, count: c_int) -> isize {
        read_any(fd, first_buffer(parts, count as usize))
    }

    fn write(fd: c_int, buffer: *const c_void, length: usize) -> isize {
        write_any(fd, bytes(buffer, length))
    }

    fn writev(fd: c_int, parts: *const iovec, count: c_int) -> isize {
        write_any(fd, &gather(parts, count as usize))
    }

    fn pwrite64(fd: c_int, buffer: *const c_void, length: usize, offset: off64_t) -> isize {
        preemption_point();
        kernel::with(|kernel| {
            kernel.before_write(fd, offset as u64..offset as u64 + length as u64)?;
            checked(libc::pwrite64(fd, buffer, length, offset))
        })
    }

    // The real file stays sparse, which costs the real disk nothing.
    fn fallocate(fd: c_int, mode: c_int, offset: off_t, length: off_t) -> c_int {
        assert_eq!(mode, 0, "this mode of fallocate is not simulated");
        kernel::with(|kernel| {
            let metadata = metadata_of(fd)?;
            let end = metadata.len().max((offset + length) as u64);
            kernel.capacity().make_room(fd, &metadata, end)?;
            checked(libc::ftruncate(fd, end as off_t) as isize).map(|_| 0)
        })
    }

    fn statvfs(path: *const c_char, disk: *mut libc::statvfs) -> c_int {
        kernel::with(|kernel| {
            checked(libc::statvfs(path, disk) as isize)?;
            if let Some(Blocks { total, free }) = kernel.capacity().blocks() {
                (*disk).f_frsize = BLOCK_BYTES;
                (*disk).f_blocks = total;
                (*disk).f_bfree = free;
                (*disk).f_bavail = free;
            }
            Ok(0)
        })
    }

    fn fsync(fd: c_int) -> c_int {
        disk::sync(fd).map(|()| 0)
    }

    fn fdatasync(fd: c_int) -> c_int {
        disk::sync(fd).map(|()| 0)
    }

    fn fcntl(fd: c_int, command: c_int, argument: usize) -> c_int where (is_virtual(fd)) {
        let id = kernel::with(|kernel| kernel.object_id(fd))?;
        let is_nonblocking = || kernel::with(|kernel| kernel.socket(id).is_ok_and(|socket| socket.is_nonblocking));
        match command {
            F_DUPFD | F_DUPFD_CLOEXEC => Ok(kernel::with(|kernel| kernel.add_descriptor(id))),
            F_GETFD | F_SETFD => Ok(0),
            F_GETFL if is_nonblocking() => Ok(O_RDWR | O_NONBLOCK),
            F_GETFL => Ok(O_RDWR),
            F_SETFL => set_nonblocking(fd, argument as c_int & O_NONBLOCK != 0),
            other => panic!("the command {other} of fcntl is not simulated"),
        }
    }

    fn ioctl(fd: c_int, request: c_ulong, argument: *mut c_int) -> c_int where (is_virtual(fd)) {
        match request {
            FIONBIO => set_nonblocking(fd, *argument != 0),
            other => panic!("the request {other} of ioctl is not simulated"),
        }
    }
}
