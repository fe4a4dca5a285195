/**
 * Completes the status of a peer of an earlier release (SPEC J3). An operator must be able to inspect, pause and roll back its fleet,
 * so a fact that its release does not report is read as absent.
 */
import { advise } from '../../../../src/remedy.ts'
import { withConclusions } from './conclusions.ts'
import type { Concern, LoggedUpgrade, PeerStatus, RolloutStep, Status } from './status.ts'

const OF_STATUS = {
  name: null,
  omittedAddresses: [],
  proxies: [],
  joined: true,
  operators: [],
  expiring: [],
  relayed: null,
  served: [],
  separateData: [],
  unconfined: null,
  problems: [],
  traffic: [],
  canaries: [],
  halts: [],
  rollouts: []
} satisfies Partial<Status>

const OF_PEER = {
  name: null,
  formerName: null,
  release: null,
  via: null,
  leaving: false,
  ticket: null,
  duplicates: null,
  unreached: null,
  waits: {},
  health: {},
  faults: [],
  incarnation: 0,
  finish: {},
  lastBackupAt: null,
  traffic: {}
} satisfies Partial<PeerStatus>

const OF_VERSION = { ordered: [], servers: [], migrates: [] } satisfies Partial<LoggedUpgrade>

const fill = <Whole extends object>(told: Whole, defaults: Partial<NoInfer<Whole>>): Whole => ({ ...defaults, ...told })

const remedyOf = ({ fix }: { fix: string | null }): Concern['remedy'] => (fix ? advise('repair', fix) : [])

const completeConcern = (told: Concern): Concern =>
  fill(told, {
    remedy: remedyOf(told),
    heading: { text: told.text, cause: told.cause },
    affectsClients: false,
    keys: []
  })

const completeStep = (told: RolloutStep): RolloutStep => fill(told, { title: told.text, constraints: [] })

export function completeOldStatus(told: Status): Status {
  const observed = {
    ...fill(told, OF_STATUS),
    root: fill(told.root, { replaced: [] }),
    rosters: told.rosters.map((one) => fill(one, { disputed: false, excluded: [] })),
    log: told.log.map((one) => fill(one, OF_VERSION)),
    peers: told.peers.map((one) => fill(one, { ...OF_PEER, gone: one.left || (one.excluded && !one.connected) }))
  }
  // The peer's own conclusions come first, because only they include the problems of its host. The forecast was added last.
  const derived = Object.hasOwn(told, 'forecast') ? {} : withConclusions(observed, [])
  const { headline, concerns, fleetProblems, unobserved, ...rest } = fill<Status>(observed, derived)
  return {
    ...rest,
    rollouts: rest.rollouts.map((one) => ({ ...one, steps: one.steps.map(completeStep) })),
    headline: fill(headline, { remedy: remedyOf(headline) }),
    concerns: concerns.map(completeConcern),
    fleetProblems: fleetProblems.map((one) => fill(one, { remedy: remedyOf(one) })),
    unobserved: unobserved.map((one) => fill(one, { remedy: remedyOf(one) }))
  }
}
