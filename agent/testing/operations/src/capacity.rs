//! The disk and the memory of each host, by the options `disks=MIB,…` and `memories=MIB,…` of `form`.

use agent_simulator::Host;

use crate::steps::Step;

/// Gives a new host its sizes. Without an option, it has those of the real machine.
pub(crate) fn equip(host: Host, name: &str, form: &Step) {
    if let Some(bytes) = bytes_of(name, "disks=", form) {
        host.set_disk_bytes(bytes);
    }
    if let Some(bytes) = bytes_of(name, "memories=", form) {
        host.set_memory_bytes(bytes);
    }
}

/// The host with the number 1 gets the first size, and the list repeats.
fn bytes_of(name: &str, option: &str, form: &Step) -> Option<u64> {
    let sizes = form.words.iter().find_map(|word| word.strip_prefix(option))?;
    let number: usize = name[1..].parse().expect("a host has a number");
    let mib: u64 = sizes.split(',').cycle().nth(number.saturating_sub(1))?.parse().expect("a size in MiB");
    Some(mib << 20)
}

#[test]
fn a_host_has_its_own_disk_and_memory() {
    use std::fs::{self, File};
    use std::io::ErrorKind::StorageFull;

    use shared_files::{memory, space};

    agent_simulator::simulate!();
    let form = &crate::steps::Steps::parse("form disks=4,8 memories=400").0[0];
    let [first, second, third] = [1, 2, 3].map(|number| {
        let host = Host::add([10, 0, 0, number].into());
        equip(host, &format!("s{number}"), form);
        host
    });
    let free_mib = |host: Host| host.within(|| space::free_bytes(".".as_ref())).unwrap() >> 20;
    let write = |name: &str, mib: usize| first.within(|| fs::write(name, vec![1; mib << 20])).map_err(|it| it.kind());
    let allocate =
        |mib: u64| first.within(|| space::allocate(&File::create("b")?, 0, mib << 20)).map_err(|it| it.kind());
    assert_eq!(write("a", 3), Ok(()));
    assert_eq!([first, second, third].map(free_mib), [1, 8, 4]);
    assert_eq!([write("b", 2), allocate(2)], [Err(StorageFull); 2]);
    fs::remove_file("a").unwrap();
    assert_eq!(allocate(2), Ok(()));
    assert_eq!(free_mib(first), 2);

    first.set_disk_bytes(1 << 20);
    assert_eq!(write("a", 1), Err(StorageFull));
    first.set_memory_bytes(1 << 20);
    assert_eq!([first, second].map(|host| host.within(memory::usable_bytes)), [Some(1 << 20), Some(400 << 20)]);
}
