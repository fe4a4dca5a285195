/** The kind of problem of a version that the rehearsal on a peer has halted. */

import { formatCount } from '../../../src/format.ts'
import { nameIn } from '../peer-status.ts'
import { listRehearsals } from '../rehearsal-status.ts'
import { remedyForFinding } from '../remedies.ts'
import { derivedKind } from './kind-definition.ts'

export const REHEARSAL_KINDS = {
  'rehearsal-finding': derivedKind<{ className: string }>({
    title: 'a rehearsal has halted the version',
    concern: 'failed',
    find: ({ status }) =>
      status.log
        .filter(({ aborted }) => !aborted)
        .flatMap(({ version, classes }) => {
          const halting = listRehearsals(status, version).filter(({ result }) => result.level !== undefined)
          return classes.flatMap(({ object, name: className }) => {
            const own = halting.filter((one) => one.object === object)
            if (own.length === 0) return []
            const [peers, detail] = [own.map(({ peer }) => peer.peer), own[0]!.result.findings.join('; ')]
            return [{ subject: { object, version }, severity: 'bad', facts: { className }, peers, detail }]
          })
        }),
    text: ({ subject, facts }, { peers }) =>
      `the rehearsal on ${formatCount(peers.length, 'peer')} has halted ${facts.className} ${subject.version} before its installation`,
    cause: ({ detail }, { status, peers: [first] }) =>
      first === undefined ? null : `${nameIn(status, first)}: ${detail}`,
    remedy: ({ subject }, { status, peers }) => remedyForFinding(status, subject.version!, peers[0]!),
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'bad',
      facts: { className: 'Cart' },
      peers: ['PEER'],
      detail: 'table orders: 3 of 40 rows went missing after the upgrade'
    }
  })
}
