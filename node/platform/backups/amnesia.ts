/** The warning that is printed if a restore or `upstart return` resets a server to an earlier state. */

/**
 * Returns the warning for one server. The peer cannot tell whether the server uses a
 * consensus protocol, so it always warns.
 */
export const describeAmnesia = (name: string, since: 'the backup' | 'the export'): string =>
  `the server ${name} has forgotten every vote and write since ${since}. If it is a member of a consensus cluster, such as etcd, running it in this state can make the cluster lose acknowledged writes. While the other members have a quorum, follow the vendor's procedure for replacing a member instead`
