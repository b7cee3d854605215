"""Process 1 of the tests' Kubernetes: it seals its namespaces, starts one node, and ends when its input does.

`cluster.py` runs it in the node's folder, with the image archives as arguments. Nothing may start before `seal` has
passed, because a kubelet changes kernel parameters, mounts and firewall rules.
"""

import json
import os
import secrets
import subprocess
import sys
import threading
import time
from pathlib import Path

ADDRESS = "10.77.0.1"
PODS, SERVICES = "10.77.0.0/16", "10.78.0.0/16"
PAUSE_IMAGE = "localhost/pause:1"
CONTROLLERS = ("cpu", "cpuacct", "cpuset", "memory", "devices", "freezer", "blkio", "pids", "name=systemd")
PLUGINS = "/usr/lib/cni"
VOLUMES = 48


def run(line, **options):
    return subprocess.run(line, shell=True, check=True, **options)


def until(line):
    while subprocess.run(line, shell=True, capture_output=True, check=False).returncode:
        time.sleep(1)


def start(line):
    with open(f"{line.split()[0]}.log", "w") as log:
        subprocess.Popen(line.split(), stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def write(path, content):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(content if isinstance(content, str) else json.dumps(content))


def seal():
    """Leaves only this network's kernel parameters writable, and hides the machine's folders that a node writes."""
    assert os.getpid() == 1
    run("mount -t proc proc /proc")
    for path in ("/proc/sys", "/proc/sys/net"):
        run(f"mount --bind {path} {path}")
    run("mount -o remount,bind,ro /proc/sys && mount -t sysfs -o ro sysfs /sys && mount --bind /dev/null /dev/kmsg")
    for path in ("/sys/fs/cgroup", "/run", "/var/lib", "/var/log", "/opt"):
        run(f"mount -t tmpfs tmpfs {path}")
    for each in CONTROLLERS:
        path, options = f"/sys/fs/cgroup/{each.removeprefix('name=')}", each.replace("name=", "none,name=")
        run(f"mkdir {path} && mount -t cgroup -o {options} cgroup {path}")
    run("mkdir etc etc-work && mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=etc-work overlay /etc")
    run("mount --make-rshared /")
    assert not os.access("/proc/sys/vm/overcommit_memory", os.W_OK)
    assert not os.access("/proc/sys/kernel/panic", os.W_OK)


def make_network():
    run("hostname node && ip link set lo up && ip link add cni0 type bridge")
    # Without an address of its own, a bridge takes that of a pod, and changes it when the pod goes.
    run(f"ip link set cni0 address 02:00:00:00:77:01 up && ip address add {ADDRESS}/16 dev cni0")
    run(f"ip route add {SERVICES} dev cni0")
    write("/proc/sys/net/ipv4/ip_forward", "1")
    write("/proc/sys/net/ipv4/conf/all/send_redirects", "0")
    assert not run("ip route show default", capture_output=True).stdout
    write("/etc/hosts", f"127.0.0.1 localhost\n{ADDRESS} node\n")
    write("/etc/resolv.conf", f"nameserver {ADDRESS}\nsearch cluster.local\noptions ndots:3\n")
    addresses = {"type": "host-local", "subnet": PODS, "gateway": ADDRESS, "routes": [{"dst": SERVICES}]}
    bridge = {"type": "bridge", "bridge": "cni0", "hairpinMode": True, "ipam": addresses}
    write("/etc/cni/net.d/pods.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [bridge]})


def start_control_plane():
    token = secrets.token_hex()
    write("tokens.csv", f"{token},tests,tests,system:masters\n")
    server = {"server": f"https://{ADDRESS}:6443", "certificate-authority": f"{Path.cwd()}/certs/apiserver.crt"}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "tests", "cluster": server}],
        "users": [{"name": "tests", "user": {"token": token}}],
        "contexts": [{"name": "tests", "context": {"cluster": "tests", "user": "tests"}}],
        "current-context": "tests",
    }
    write("kubeconfig", config)
    run("openssl genrsa -out accounts.key 2048")
    start("etcd --data-dir=/run/etcd --unsafe-no-fsync")
    start(
        f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certs --advertise-address={ADDRESS} "
        f"--token-auth-file=tokens.csv --authorization-mode=RBAC --service-cluster-ip-range={SERVICES} "
        "--service-account-issuer=tests --service-account-key-file=accounts.key "
        "--service-account-signing-key-file=accounts.key --kubelet-preferred-address-types=InternalIP "
        "--feature-gates=SizeBasedListCostEstimate=false"  # it needs a newer etcd
    )
    until("kubectl get --raw /readyz")
    alone = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
    start(f"kube-controller-manager {alone} --root-ca-file=certs/apiserver.crt --flex-volume-plugin-dir=/run/flex")
    start(f"kube-scheduler {alone}")


def start_runtime(archives):
    options = f'sandbox_image = "{PAUSE_IMAGE}"\ncni.bin_dir = "{PLUGINS}"\n'
    options += "restrict_oom_score_adj = true\ndisable_apparmor = true\n"
    head = f'version = 2\nroot = "{Path.cwd()}/containerd"\n[plugins."io.containerd.grpc.v1.cri"]\n'
    write("containerd.toml", head + options)
    start("containerd --config=containerd.toml")
    until("ctr version")
    for archive in archives:
        run(f"ctr --namespace k8s.io images import {archive}")


def start_node():
    kubelet = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "clusterDNS": [ADDRESS],
        "clusterDomain": "cluster.local",
        "resolvConf": "",
        # A user namespace may not tune the kernel.
        "featureGates": {"KubeletInUserNamespace": True},
        "failCgroupV1": False,
        "oomScoreAdj": 0,
        "makeIPTablesUtilChains": False,
        # The machine's disk and memory are not the node's, and no image can be pulled again.
        "evictionHard": dict.fromkeys(("memory.available", "nodefs.available", "imagefs.available"), "0%"),
        "imageGCHighThresholdPercent": 100,
        "localStorageCapacityIsolation": False,
    }
    write("kubelet.json", kubelet)
    start(
        f"kubelet --kubeconfig=kubeconfig --config=kubelet.json --root-dir={Path.cwd()}/kubelet --node-ip={ADDRESS} "
        "--volume-plugin-dir=/run/flex"
    )
    start(
        "kube-proxy --kubeconfig=kubeconfig --proxy-mode=nftables --oom-score-adj=0 --conntrack-max-per-core=0 "
        "--conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0"
    )
    own = f"kubernetes {{\nkubeconfig {Path.cwd()}/kubeconfig tests\nttl 5\n}}\ncache 5"
    write("Corefile", f"cluster.local {{\n{own}\n}}\n. {{\ntemplate ANY ANY {{\nrcode NXDOMAIN\n}}\n}}\n")
    start("coredns")


def add_volumes():
    """Each looks like a new ext4 disk, which is root's and has lost+found."""
    here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}]}
    volumes = []
    for number in range(VOLUMES):
        path = Path("volumes", str(number)).absolute()
        (path / "lost+found").mkdir(0o700, parents=True)
        spec = {"capacity": {"storage": "100Gi"}, "accessModes": ["ReadWriteOnce"], "local": {"path": str(path)}}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [here]}}
        volumes.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": path.name}, "spec": spec})
    run("kubectl create -f -", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": volumes}), text=True)


def end_with_the_input():
    """The end of process 1 kills all others of its namespace."""
    sys.stdin.read()
    os._exit(0)


if __name__ == "__main__":
    threading.Thread(target=end_with_the_input, daemon=True).start()
    seal()
    make_network()
    start_runtime(sys.argv[1:])
    start_control_plane()
    start_node()
    add_volumes()
    until("kubectl wait --for=condition=Ready node/node")
    write("ready", "")
    while True:
        os.wait()
