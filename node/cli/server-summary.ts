/** Summarizes the servers in an upgrade for the people who sign or inject it (SPEC X12). */
import type { Manifest } from '../../src/upgrade/manifest.ts'
import { findDowngrade, findServer } from '../../src/upgrade/server.ts'

const UNDO_RULES = {
  never: 'it cannot be undone',
  'while-mixed': 'it can be undone only while some member runs the previous version'
}

/** Returns one line for each server in an upgrade. */
export function describeServers({ classes }: Manifest): string[] {
  return classes.flatMap((one) => {
    const server = findServer(one)
    if (server === undefined) return []
    const { ports = [], undo, finish } = server
    const older = findDowngrade(one)
    const facts = [
      `${one.to} is a server, with access to the network`,
      ports.length === 0
        ? 'the peer holds no ports for it'
        : `the peer forwards ${ports.map(([outer, inner]) => `port ${outer} to ${inner}`).join(', ')}`,
      ...(older === undefined ? [] : [`this restores the code of version ${older}`]),
      ...(undo === undefined || older !== undefined ? [] : [UNDO_RULES[undo]]),
      ...(finish === true && one.from !== null ? ['the next version waits for "upstart finish"'] : [])
    ]
    return [facts.join('; ')]
  })
}
