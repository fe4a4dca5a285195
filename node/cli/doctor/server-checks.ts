/** The `upstart doctor` probes of a peer's servers, and of the states that it has kept from failed upgrades. */
import { join, resolve } from 'node:path'
import { holdersOf, isPortTaken } from '../../base/os/listening-ports.ts'
import { familyOf } from '../../base/os/processes.ts'
import { listKeptStates } from '../../peer/status/health/kept-state-problems.ts'
import { readServerReport } from '../../peer/status/report-files/local-reports.ts'
import { bad, type Finding, settingFinding } from './finding.ts'
import { describeObject } from './object-checks.ts'

/**
 * Checks the servers using the data directory. If the peer is not running, only its kept states are reported.
 * @param peer the id of the peer, or an empty string if it is unknown
 * @param removed the removed services, about which nothing is reported
 */
export async function serverFindings(data: string, peer = '', removed: readonly string[] = []): Promise<Finding[]> {
  const kept = listKeptStates(join(resolve(data), 'kept'))
    .filter(({ fault }) => !removed.includes(String(fault?.fields?.['object'])))
    .map((one) => settingFinding(one, peer))
  const report = await readServerReport(data)
  if (report?.isCurrent !== true) return kept
  const findings: Finding[] = []
  for (const [name, server] of Object.entries(report.servers)) {
    if (removed.includes(name)) continue
    findings.push(
      ...describeObject(peer, name, { ...server, entrance: 'server' }).map((one) => withPid(one, server.pid))
    )
    // Until the original service has been adopted, it is expected to hold the ports.
    if (server.why?.kind !== 'adoption') findings.push(...(await checkPorts(name, server.ports, report.pid)))
  }
  return [...findings, ...kept]
}

const withPid = (finding: Finding, pid: number | undefined): Finding =>
  pid === undefined ? finding : { ...finding, text: `${finding.text}; it is process ${pid}`, pid }

async function checkPorts(name: string, ports: readonly number[], peer: number): Promise<Finding[]> {
  // The owner of a port can be determined only on Linux.
  if (process.platform !== 'linux') return []
  const findings: Finding[] = []
  for (const port of ports) {
    const holders = holdersOf(port)
    const own = familyOf(peer)
    if (holders.some(({ pid }) => own.includes(pid)) || !(await isPortTaken(port))) continue
    const holder =
      holders[0] === undefined ? 'a process of another user' : `process ${holders[0].pid} (${holders[0].name})`
    findings.push(
      bad(
        name,
        `the server needs port ${port}, but ${holder} listens on it`,
        'stop that process, or change "ports" in the recipe'
      )
    )
  }
  return findings
}
