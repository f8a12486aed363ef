/* An Ethernet switch (v1model) that assists the members of nfvportal's Raft. p4.py generates its table entries.
 *
 * 1. It replicates the entries that a leader sends once to all other members.
 * 2. It withholds an acknowledgement if a quorum has acknowledged the same entries before. The follower's next reply to
 *    a heartbeat tells the leader the same.
 *
 * The switch decides nothing, counts nothing as durable and answers no client. To the members, a wrong entry or register
 * is packet loss or duplication, which Raft tolerates. With empty registers, it floods frames and withholds nothing.
 *
 * No entry names a leader: only a leader sends entries, and a term has only one. So an election needs no controller.
 */
#include <core.p4>
#include <v1model.p4>

const bit<32> CLUSTERS = 32;
const bit<32> SLOTS = 8;          /* members per cluster */
const bit<32> STATIONS = 4096;
const bit<16> FLOOD_GROUP = 1;
const bit<128> FAR_BEHIND = 64;   /* a leader sends so many entries at once, and more only for an acknowledgement */

/* agent/raft/wire.py and agent/raft/codec.py */
const bit<32> MEMBER = 0x4e520101;  /* magic, version, kind */
const bit<32> ENTRIES = 0x4e520104;
const bit<16> PROBE_BYTES = 65;     /* UDP length of ENTRIES without a receiver */
const bit<16> REPLY_BYTES = 114;
const bit<16> ACCEPTED = 0x0300;    /* AppendReply without a rejection */

header ethernet_t { bit<48> destination; bit<48> source; bit<16> ether_type; }
header ipv4_t {
    bit<8> version_ihl; bit<8> tos; bit<16> length; bit<16> id; bit<16> fragment;
    bit<8> ttl; bit<8> protocol; bit<16> checksum; bit<32> source; bit<32> destination;
}
header udp_t { bit<16> source; bit<16> destination; bit<16> length; bit<16> checksum; }
header raft_t { bit<32> kind; bit<256> numbers; bit<16> part; bit<16> parts; }
header reply_t { bit<16> kind; bit<128> term_and_index; }
struct headers_t { ethernet_t ethernet; ipv4_t ipv4; udp_t udp; raft_t raft; reply_t reply; }
struct metadata_t { bool is_copy; }

register<bit<48>>(CLUSTERS * SLOTS) member_macs;  /* learned from each member's own datagrams */

parser Parse(packet_in packet, out headers_t hdr, inout metadata_t meta, inout standard_metadata_t standard) {
    state start {
        packet.extract(hdr.ethernet);
        transition select(hdr.ethernet.ether_type) { 0x0800: ipv4; default: accept; }
    }
    state ipv4 {
        packet.extract(hdr.ipv4);
        transition select(hdr.ipv4.version_ihl, hdr.ipv4.fragment, hdr.ipv4.protocol) {
            (0x45, 0 &&& 0x3fff, 17): udp;
            default: accept;
        }
    }
    state udp {
        packet.extract(hdr.udp);
        transition select(packet.lookahead<bit<32>>()) { MEMBER: raft; ENTRIES: raft; default: accept; }
    }
    state raft {
        packet.extract(hdr.raft);
        transition select(hdr.raft.kind, hdr.raft.parts, hdr.udp.length) {
            (MEMBER, 1, REPLY_BYTES): reply;
            default: accept;
        }
    }
    state reply { packet.extract(hdr.reply); transition accept; }
}

/* Learns source addresses, and floods frames to unknown ones. Two addresses with the same hash evict each other. */
control Bridge(in ethernet_t ethernet, inout standard_metadata_t standard) {
    register<bit<57>>(STATIONS) stations;  /* address and port */
    apply {
        bit<32> index;
        bit<57> station;
        if (ethernet.source[40:40] == 0) {
            hash(index, HashAlgorithm.crc16, 32w0, { ethernet.source }, STATIONS);
            stations.write(index, ethernet.source ++ standard.ingress_port);
        }
        hash(index, HashAlgorithm.crc16, 32w0, { ethernet.destination }, STATIONS);
        stations.read(station, index);
        if (station[56:9] == ethernet.destination) {
            standard.egress_spec = station[8:0];
        } else {
            standard.mcast_grp = FLOOD_GROUP;
        }
    }
}

control Receive(inout headers_t hdr, inout metadata_t meta, inout standard_metadata_t standard) {
    register<bit<128>>(CLUSTERS * SLOTS) progress;  /* the highest term and index that each member has acknowledged */
    counter(CLUSTERS, CounterType.packets) probes;
    counter(CLUSTERS, CounterType.packets) replicated;
    counter(CLUSTERS, CounterType.packets) forwarded;
    counter(CLUSTERS, CounterType.packets) withheld;
    bit<32> cluster = 0;
    bit<32> slot = 0;
    bit<16> group = 0;
    bit<8> quorum = 0;

    /* followers_needed: for a majority together with the leader */
    action from_member(bit<32> cluster_index, bit<32> member_slot, bit<16> cluster_group, bit<8> followers_needed) {
        cluster = cluster_index;
        slot = member_slot;
        group = cluster_group;
        quorum = followers_needed;
    }
    table members {
        key = { standard.ingress_port: exact; hdr.ipv4.source: exact; hdr.udp.source: exact; }
        actions = { from_member; NoAction; }
        size = CLUSTERS * SLOTS;
    }

#define COUNT(N) \
    progress.read(other, cluster * SLOTS + N); \
    level = level + (bit<8>)(bit<1>)(other >= hdr.reply.term_and_index); \
    far_ahead = far_ahead + (bit<8>)(bit<1>)(other >= hdr.reply.term_and_index + FAR_BEHIND);

    apply {
        Bridge.apply(hdr.ethernet, standard);
        if (!hdr.raft.isValid()) { return; }
        if (members.apply().miss) { return; }
        member_macs.write(slot, hdr.ethernet.source);
        if (hdr.raft.kind == ENTRIES) {
            standard.mcast_grp = group;
            if (hdr.udp.length == PROBE_BYTES) { probes.count(cluster); } else { replicated.count(cluster); }
        } else if (hdr.reply.isValid() && hdr.reply.kind == ACCEPTED) {
            bit<128> other;
            bit<8> level = 0;
            bit<8> far_ahead = 0;
            @atomic {
                progress.read(other, slot);
                if (hdr.reply.term_and_index > other) {  /* otherwise it replies to a heartbeat, and must pass */
                    COUNT(0) COUNT(1) COUNT(2) COUNT(3) COUNT(4) COUNT(5) COUNT(6) COUNT(7)
                    progress.write(slot, hdr.reply.term_and_index);
                    if (level >= quorum && far_ahead < quorum) {
                        withheld.count(cluster);
                        mark_to_drop(standard);
                    } else {
                        forwarded.count(cluster);
                    }
                }
            }
        }
    }
}

control Send(inout headers_t hdr, inout metadata_t meta, inout standard_metadata_t standard) {
    action to_member(bit<32> member_slot, bit<32> address, bit<16> udp_port) {
        member_macs.read(hdr.ethernet.destination, member_slot);
        hdr.ipv4.destination = address;
        hdr.udp.destination = udp_port;
        hdr.udp.checksum = 0;  /* none: members verify a keyed hash */
        meta.is_copy = true;
    }
    table copies {
        key = { standard.egress_rid: exact; }
        actions = { to_member; NoAction; }
        size = CLUSTERS * SLOTS;
    }
    apply {
        if (standard.egress_port == standard.ingress_port) { mark_to_drop(standard); } else { copies.apply(); }
    }
}

control Verify(inout headers_t hdr, inout metadata_t meta) { apply { } }
control Compute(inout headers_t hdr, inout metadata_t meta) {
    apply {
        update_checksum(meta.is_copy,
            { hdr.ipv4.version_ihl, hdr.ipv4.tos, hdr.ipv4.length, hdr.ipv4.id, hdr.ipv4.fragment,
              hdr.ipv4.ttl, hdr.ipv4.protocol, hdr.ipv4.source, hdr.ipv4.destination },
            hdr.ipv4.checksum, HashAlgorithm.csum16);
    }
}
control Deparse(packet_out packet, in headers_t hdr) { apply { packet.emit(hdr); } }

V1Switch(Parse(), Verify(), Receive(), Send(), Compute(), Deparse()) main;
