//! Denies system calls that a node never needs, with seccomp.
//!
//! This is a deny list, because an allow list would break when the C library or a PKCS#11 module uses a new call.

use std::collections::BTreeMap;

use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, sock_filter,
};

use crate::Plan;

const DENIED: &[i64] = &[
    // Other processes.
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_pidfd_getfd,
    // Mounts and namespaces.
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_move_mount,
    libc::SYS_mount_setattr,
    libc::SYS_open_tree,
    libc::SYS_fsopen,
    libc::SYS_fspick,
    libc::SYS_pivot_root,
    libc::SYS_chroot,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_open_by_handle_at,
    // Administration of the host.
    libc::SYS_init_module,
    libc::SYS_finit_module,
    libc::SYS_delete_module,
    libc::SYS_kexec_load,
    libc::SYS_kexec_file_load,
    libc::SYS_reboot,
    libc::SYS_swapon,
    libc::SYS_swapoff,
    libc::SYS_acct,
    libc::SYS_settimeofday,
    libc::SYS_clock_settime,
    libc::SYS_sethostname,
    // Interfaces that kernel exploits often use.
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_io_uring_setup,
    libc::SYS_add_key,
    libc::SYS_request_key,
    libc::SYS_keyctl,
    libc::SYS_personality,
];
/// The C library's crate lacks these numbers for some processors. They are the same on all.
const SYS_FCHMODAT2: i64 = 452;
const SYS_SETXATTRAT: i64 = 463;
const SYS_REMOVEXATTRAT: i64 = 466;
/// The calls that set a file's mode, each with the position of that argument. Landlock does not restrict them.
const MODE_CALLS: &[(i64, u8)] = &[
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chmod, 1),
    (libc::SYS_fchmod, 1),
    (libc::SYS_fchmodat, 2),
    (SYS_FCHMODAT2, 2),
];
/// The only mode that a node may set: read and write for the owner alone.
const PRIVATE_MODE: i32 = 0o600;
/// Access control lists are extended attributes.
const ATTRIBUTE_CALLS: &[i64] = &[
    libc::SYS_setxattr,
    libc::SYS_lsetxattr,
    libc::SYS_fsetxattr,
    SYS_SETXATTRAT,
    libc::SYS_removexattr,
    libc::SYS_lremovexattr,
    libc::SYS_fremovexattr,
    SYS_REMOVEXATTRAT,
];
const OWNER_CALLS: &[i64] = &[
    #[cfg(target_arch = "x86_64")]
    libc::SYS_chown,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_lchown,
    libc::SYS_fchown,
    libc::SYS_fchownat,
];
/// The bits of a socket's type that are not flags.
const SOCKET_TYPE_MASK: u64 = 0xf;
/// On x86-64, each call has a second number from here on.
const FIRST_X32_NUMBER: u32 = 0x4000_0000;

/// Installs the filter on all threads. Denied calls fail with `EPERM`.
///
/// # Errors
/// Fails with the reason why no filter is installed.
pub fn restrict(plan: &Plan) -> Result<(), String> {
    let denied = deny_list(plan).map_err(|error| format!("seccomp does not support this machine: {error}"))?;
    let program = [unsupported_calls(), denied].concat();
    seccompiler::apply_filter_all_threads(&program).map_err(|error| format!("seccomp is not available: {error}"))
}

/// A call is denied if it has no rules, or if all conditions of one rule hold.
fn deny_list(plan: &Plan) -> Result<BpfProgram, BackendError> {
    let unless = |is_allowed: bool, calls: &'static [i64]| if is_allowed { &[] } else { calls };
    let calls = [
        DENIED,
        unless(plan.allow_programs, &[libc::SYS_execve, libc::SYS_execveat]),
        unless(plan.allow_modes, ATTRIBUTE_CALLS),
        unless(plan.allow_owners, OWNER_CALLS),
    ];
    let mut rules: BTreeMap<_, _> = calls.concat().into_iter().map(|call| (call, Vec::new())).collect();
    let flag = libc::CLONE_NEWUSER;
    let user_namespace = condition(0, SeccompCmpOp::MaskedEq(flag.unsigned_abs().into()), flag)?;
    rules.insert(libc::SYS_clone, vec![SeccompRule::new(vec![user_namespace])?]);
    rules.extend(socket_rules(plan)?);
    for &(call, mode) in MODE_CALLS.iter().filter(|_| !plan.allow_modes) {
        rules.insert(call, vec![SeccompRule::new(none_of(mode, &[PRIVATE_MODE])?)?]);
    }
    let denied = SeccompAction::Errno(libc::EPERM.unsigned_abs());
    SeccompFilter::new(rules, SeccompAction::Allow, denied, std::env::consts::ARCH.try_into()?)?.try_into()
}

/// Leaves TCP, UDP, and the connected pair of sockets through which the runtime learns of signals.
fn socket_rules(plan: &Plan) -> Result<Vec<(i64, Vec<SeccompRule>)>, BackendError> {
    let of_type = |kind| condition(1, SeccompCmpOp::MaskedEq(SOCKET_TYPE_MASK), kind);
    let mut families = vec![libc::AF_INET, libc::AF_INET6];
    families.extend(plan.allow_unix_sockets.then_some(libc::AF_UNIX));
    let mut denied = vec![none_of(0, &families)?, none_of(2, &[0, libc::IPPROTO_TCP, libc::IPPROTO_UDP])?];
    for kind in (0..=SOCKET_TYPE_MASK as i32).filter(|kind| ![libc::SOCK_STREAM, libc::SOCK_DGRAM].contains(kind)) {
        denied.push(vec![condition(0, SeccompCmpOp::Ne, libc::AF_UNIX)?, of_type(kind)?]);
    }
    let mut rules = vec![(libc::SYS_socket, denied.into_iter().map(SeccompRule::new).collect::<Result<_, _>>()?)];
    if !plan.allow_unix_sockets {
        // Either end of a pair for datagrams can send to any address. The kernel treats a raw one as the same.
        let pairs = [libc::SOCK_DGRAM, libc::SOCK_RAW].map(|kind| SeccompRule::new(vec![of_type(kind)?]));
        rules.push((libc::SYS_socketpair, pairs.into_iter().collect::<Result<_, _>>()?));
    }
    Ok(rules)
}

fn condition(argument: u8, operator: SeccompCmpOp, value: i32) -> Result<SeccompCondition, BackendError> {
    SeccompCondition::new(argument, SeccompCmpArgLen::Dword, operator, value.unsigned_abs().into())
}

fn none_of(argument: u8, values: &[i32]) -> Result<Vec<SeccompCondition>, BackendError> {
    values.iter().map(|value| condition(argument, SeccompCmpOp::Ne, *value)).collect()
}

/// Answers `ENOSYS` to calls that would avoid the list: x32 calls, and `clone3`, whose flags a filter cannot read. The C
/// library then uses `clone`.
fn unsupported_calls() -> BpfProgram {
    let instruction = |code: u32, k, jt, jf| sock_filter { code: code as u16, jt, jf, k };
    vec![
        instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, 0),
        instruction(libc::BPF_JMP | libc::BPF_JGE, FIRST_X32_NUMBER, 1, 0),
        instruction(libc::BPF_JMP | libc::BPF_JEQ, libc::SYS_clone3 as u32, 0, 1),
        instruction(libc::BPF_RET, SeccompAction::Errno(libc::ENOSYS.unsigned_abs()).into(), 0, 0),
    ]
}
