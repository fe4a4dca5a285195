/** A fake fleet for tests of the command line. It returns canned responses and needs no network. */

import type { Connection } from '../../../node/cli/connection.ts'
import type { UpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import type { SignedItem } from '../../../node/peer/network/operator-protocol.ts'
import { findMissingListeners } from '../../../node/peer/status/problems/missing-listeners.ts'
import { fromFaults } from '../../../node/peer/status/problems/published-faults.ts'
import { fromSetting } from '../../../node/peer/status/problems/setting-problems.ts'
import { NO_CONCLUSIONS, withConclusions } from '../../../node/peer/status/report/conclusions.ts'
import type { History } from '../../../node/peer/status/report/history.ts'
import type { Concern, PeerStatus, Status } from '../../../node/peer/status/report/status.ts'
import { Refusal } from '../../../src/errors.ts'
import { advise } from '../../../src/remedy.ts'
import type { Trust } from '../../../src/trust/trust.ts'

export const ADDRESS = '/ip4/127.0.0.1/tcp/1/p2p/12D3KooWE9ZjYQB1PF3a2QBJLTs2fLHTE6x2Tje5aEwyEZ73FwWK'
export const MEMBERS = [
  '12D3KooWE9ZjYQB1PF3a2QBJLTs2fLHTE6x2Tje5aEwyEZ73FwWK',
  '12D3KooWQYhTNQdmr3ArTeUHRYzFg94BKyTkoWBDWez9kSCVe2Xo'
]

/** Returns the status of a connected peer that has no services and nothing to report. */
export const describePeer = (peer: string): PeerStatus => ({
  ...{ peer, name: null, formerName: null, release: '0.12.0', incarnation: 1, self: false },
  ...{ connected: true, missed: false, via: null, unreached: null, duplicates: null, addresses: [] },
  ...{ left: false, leaving: false, excluded: false, gone: false, group: null, ticket: null, labels: {} },
  ...{ head: { version: 1, hash: 'a'.repeat(64) }, objects: {}, lastBackupAt: null },
  ...{ waits: {}, health: {}, faults: [], finish: {}, traffic: {} }
})

/** Completes a concern that a test makes up. */
export const concernOf = (given: Pick<Concern, 'kind' | 'grade' | 'text' | 'fix'> & Partial<Concern>): Concern => ({
  ...{ cause: null, peers: [], object: null, version: null, affectsClients: false, keys: [] },
  heading: { text: given.text, cause: given.cause ?? null },
  remedy: advise('repair', given.fix),
  ...given
})

/** Returns the status with the conclusions that a peer would draw, whose own problems are its settings and its published faults. */
export function assessed(status: Status): Status {
  const { peer, peers, objects, at } = status
  const settings = status.problems.map(fromSetting)
  const published = fromFaults(peer, peers.find(({ self }) => self)?.faults ?? [], Date.parse(at))
  const others = published.filter(({ kind }) => !settings.some((one) => one.kind === kind))
  const own = [...others, ...findMissingListeners(objects)].map((one) => ({ since: at, ...one }))
  return withConclusions({ ...status, fleetProblems: [], concerns: [] }, [...own, ...settings])
}

/** Validates injected documents against `trust`, and records them. */
export class FakeFleet {
  trust: Trust | null = null
  readonly injected: string[] = []
  readonly upgrades = new Map<string, { envelope: UpgradeFile['envelope']; pieces: Uint8Array[] }>()
  readonly calls: unknown[] = []
  closed = 0
  status: Status = {
    ...structuredClone(NO_CONCLUSIONS),
    fleet: 'f'.repeat(64),
    peer: MEMBERS[0]!,
    name: null,
    release: '0',
    at: '2030-01-01T12:00:00.000Z',
    upMs: 1,
    http: null,
    addresses: [ADDRESS],
    omittedAddresses: [],
    proxies: [],
    head: { version: 1, hash: 'a'.repeat(64) },
    root: { version: 1, hash: 'f'.repeat(64), expires: '2090-01-01T00:00:00.000Z', lapsed: [], replaced: [] },
    log: [
      {
        version: 1,
        hash: 'a'.repeat(64),
        description: 'sets\nmore',
        replaces: [],
        aborted: false,
        retired: false,
        ordered: [],
        servers: [],
        migrates: [],
        rehearsed: [],
        evidence: null,
        classes: [{ name: 'IntSet', object: 'IntSet', calls: {} }]
      }
    ],
    traffic: [],
    canaries: [],
    halts: [],
    fork: [],
    locks: [],
    pauses: [
      {
        hash: 'b'.repeat(64),
        target: null,
        of: null,
        note: 'lunch',
        expires: '2090-01-01T00:00:00.000Z',
        keys: ['c'.repeat(64)],
        holds: 1
      }
    ],
    tally: {
      by: 'records',
      ageMs: 0,
      known: 2,
      objects: [
        {
          object: 'IntSet',
          className: 'ColorSet',
          peers: 2,
          versions: [
            { version: 2, run: 0, simulate: 2, failed: 0, phases: { waiting: 2 } },
            { version: 1, run: 2, simulate: 0, failed: 0, phases: {} }
          ],
          perMinute: null,
          leftMs: null
        }
      ]
    },
    rosters: [{ group: 'g', number: 4, members: [MEMBERS[0]!], disputed: false, excluded: [] }],
    objects: {},
    neighbours: [],
    joined: true,
    ticket: null,
    operators: [],
    expiring: [],
    relayed: null,
    leaving: null,
    sent: {},
    bundles: { usedBytes: 0, quotaBytes: 2 ** 34, sentBytes: 0 },
    peers: MEMBERS.map((peer, at) => ({
      ...describePeer(peer),
      self: at === 0,
      group: 'g',
      objects: {
        IntSet: {
          version: 1,
          entry: 'a'.repeat(16),
          lowest: 1,
          highest: 2,
          phase: 'waiting',
          target: 2,
          serving: true,
          reason: 'one member of g is down',
          failed: []
        }
      }
    })),
    calls: [],
    answered: [],
    guests: [{ object: 'IntSet', class: 'ColorSet', version: 2, delegate: 1, count: 3 }],
    served: [],
    separateData: [],
    unconfined: null,
    problems: [],
    sandbox: 'none',
    alarms: []
  }

  signed: SignedItem[] = []
  history: History = { peer: MEMBERS[0]!, items: [] }

  connect = async (): Promise<Connection> => ({
    // A test that has made up its own concerns keeps them.
    status: async () => (this.status.concerns.length > 0 ? this.status : assessed(this.status)),
    history: async () => this.history,
    keptData: async () => null,
    injectUpgrade: async (file) => {
      if (typeof file === 'string' || file instanceof Uint8Array) throw new Error('commands open the file themselves')
      const { version, hash } = this.trust!.openEntry(file.envelope.bytes)
      this.injected.push(`version ${version}`)
      const pieces = file.envelope.content.bundle.pieces.map((_, index) => file.piece(index))
      this.upgrades.set(hash, { envelope: file.envelope, pieces: await Promise.all(pieces) })
      return 'accepted'
    },
    upgrade: async (hash) => {
      if (!this.upgrades.has(hash)) throw new Refusal('Malformed', 'the peer does not have this entry')
      const { envelope, pieces } = this.upgrades.get(hash)!
      return { envelope, piece: async (index) => pieces[index]! }
    },
    injectStatement: async (bytes) => {
      const { body } = this.trust!.openStatement(bytes)
      this.injected.push(JSON.stringify(body))
      return 'accepted'
    },
    injectAcceptance: () => Promise.reject(new Error('this fleet takes no acceptances')),
    injectDirective: () => Promise.reject(new Error('this fleet takes no directives')),
    injectRoot: async (bytes) => {
      this.trust = this.trust!.withRoot(bytes)
      this.injected.push(`root ${this.trust.root.version}`)
      return 'accepted'
    },
    trust: async () => this.trust!,
    signed: async () => this.signed,
    testNotification: async () => ({ outcome: 'unset', text: 'the peer has no "notify" setting' }),
    lock: async (_, name, change) => `lock ${name} ${JSON.stringify(change)}`,
    call: async (request) => {
      this.calls.push(request)
      return request.args.length > 0 ? request.args : 7n
    },
    close: async () => {
      this.closed++
    }
  })
}
