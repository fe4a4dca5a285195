/** Finds the security updates in the output of `apt-cache policy`. */

/** Debian and Ubuntu add this suffix to the name of the suite. Debian's archive also has a label of its own. */
const SECURITY = /(^|,)([an]=[^,]*-security|l=Debian-Security)(,|$)/

/** Returns the indexes of the security archives, as the version tables name them. @param policy the output without arguments */
export const listSecurityIndexes = (policy: string): string[] =>
  [...policy.matchAll(/^ *-?\d+ (.+)\n +release (.*)$/gm)].flatMap(([, index, release]) =>
    SECURITY.test(release!) ? [index!] : []
  )

/**
 * Returns, for each package, the newest version from a security archive that is newer than the installed version. The
 * administrator's pins still apply, because that version is never newer than apt's own candidate.
 * @param policy the output for some packages. Each version table is in descending order.
 */
export function findSecurityVersions(policy: string, indexes: readonly string[]): Map<string, string> {
  const found = new Map<string, string>()
  for (const entry of policy.split(/^(?=\S)/m)) {
    const [, name, candidate] = /^(\S+):\n.*\n +Candidate: (\S+)/.exec(entry) ?? []
    const table = [...entry.matchAll(/^ (\*\*\*| {3}) (\S+) (-?\d+).*\n((?: {6,}.*\n?)*)/gm)]
    const newest = table.findIndex(([, , version]) => version === candidate)
    const installed = table.findIndex(([, mark]) => mark === '***')
    if (name === undefined || newest < 0 || installed < 0) continue
    const [, , version] =
      table
        .slice(newest, installed)
        .find(([, , , priority, origins]) => Number(priority) > 0 && indexes.some((one) => origins!.includes(one))) ??
      []
    if (version !== undefined) found.set(name, version)
  }
  return found
}
