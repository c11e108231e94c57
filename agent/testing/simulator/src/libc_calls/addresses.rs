//! Socket addresses in C's form, and the resolver.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Mutex, PoisonError};

use libc::{
    AF_INET, AF_INET6, AI_NUMERICHOST, EAI_NONAME, addrinfo, c_char, c_int, in_addr, in6_addr, sa_family_t, sockaddr,
    sockaddr_in, sockaddr_in6, socklen_t,
};

/// Returns the canonical form of an address, or none for a null pointer.
pub(super) unsafe fn read(address: *const sockaddr) -> Option<SocketAddr> {
    if c_int::from(unsafe { address.as_ref() }?.sa_family) == AF_INET {
        let v4 = unsafe { address.cast::<sockaddr_in>().read() };
        let ip = Ipv4Addr::from_bits(u32::from_be(v4.sin_addr.s_addr));
        return Some(SocketAddr::new(ip.into(), u16::from_be(v4.sin_port)));
    }
    let v6 = unsafe { address.cast::<sockaddr_in6>().read() };
    Some(SocketAddr::new(Ipv6Addr::from(v6.sin6_addr.s6_addr).to_canonical(), u16::from_be(v6.sin6_port)))
}

/// Returns an address as a socket of that family shows it.
pub(super) fn in_family(address: SocketAddr, is_v6: bool) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if is_v6 => SocketAddr::new(ip.to_ipv6_mapped().into(), address.port()),
        _ => address,
    }
}

/// Writes an address and its length, unless the pointer is null.
pub(super) unsafe fn write(address: SocketAddr, into: *mut sockaddr, length: *mut socklen_t) {
    let port = address.port().to_be();
    match address.ip() {
        _ if into.is_null() => {}
        IpAddr::V4(ip) => {
            let sin_addr = in_addr { s_addr: ip.to_bits().to_be() };
            let v4 = sockaddr_in { sin_family: AF_INET as sa_family_t, sin_port: port, sin_addr, sin_zero: [0; 8] };
            unsafe { write_value(v4, into.cast(), length) };
        }
        IpAddr::V6(ip) => {
            let v6 = sockaddr_in6 {
                sin6_family: AF_INET6 as sa_family_t,
                sin6_port: port,
                sin6_flowinfo: 0,
                sin6_addr: in6_addr { s6_addr: ip.octets() },
                sin6_scope_id: 0,
            };
            unsafe { write_value(v6, into.cast(), length) };
        }
    }
}

pub(super) unsafe fn write_value<T>(value: T, into: *mut T, length: *mut socklen_t) {
    unsafe {
        assert!(*length as usize >= size_of::<T>(), "the buffer is too small");
        into.write_unaligned(value);
        length.write(size_of::<T>() as socklen_t);
    }
}

static NAMES: Mutex<BTreeMap<String, Vec<String>>> = Mutex::new(BTreeMap::new());

/// Gives a name these IP addresses on all hosts.
pub fn set_name(name: &str, addresses: Vec<String>) {
    NAMES.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned(), addresses);
}

fn addresses_of(name: &str) -> Vec<String> {
    let known = NAMES.lock().unwrap_or_else(PoisonError::into_inner).get(name).cloned();
    known.unwrap_or_else(|| vec![if name == "localhost" { "127.0.0.1" } else { name }.to_owned()])
}

replace! {
    // No name server is asked.
    fn getaddrinfo(
        name: *const c_char, service: *const c_char, hints: *const addrinfo, found: *mut *mut addrinfo
    ) -> c_int where (!name.is_null()) {
        let mut numeric = hints.as_ref().copied().unwrap_or(std::mem::zeroed());
        numeric.ai_flags |= AI_NUMERICHOST;
        let hints = &raw const numeric;
        let mut found = found;
        let mut status = EAI_NONAME;
        for address in addresses_of(&CStr::from_ptr(name).to_string_lossy()) {
            let address = CString::new(address).unwrap_or_default();
            let name = address.as_ptr();
            status = real!(getaddrinfo(
                name: *const c_char, service: *const c_char, hints: *const addrinfo, found: *mut *mut addrinfo
            ) -> c_int);
            // The next address continues the list, whose entries `freeaddrinfo` frees one by one.
            while status == 0 && !found.read().is_null() {
                found = &raw mut (*found.read()).ai_next;
            }
        }
        Ok(status)
    }
}
