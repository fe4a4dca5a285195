/** Creates the servers of a peer for its supervisor, and reports the problems of their systemd units. */
import type { Logger } from 'pino'
import { targetOf } from '../../../../src/overlay/protocol/lifecycle.ts'
import type { ObjectRecord } from '../../../../src/overlay/protocol/version-vector.ts'
import { isPlacedElsewhere } from '../../../../src/wait-kinds.ts'
import type { ServerInit } from '../../../peer/daemon/objects/server-extension.ts'
import type { Resources } from '../../../peer/daemon/resources.ts'
import type { RunningCore } from '../../../peer/daemon/running-core.ts'
import { throttled } from '../../../peer/process-protocol/log-throttle.ts'
import type { OwnProblem } from '../../../peer/status/problems/kinds.ts'
import { findUnitProblems } from '../units/unit-problems.ts'
import type { HostedServer } from './hosted-server.ts'

/** How long a connection to the `ports` of a server waits by default, in milliseconds. */
const PORT_WAIT_MS = 300_000

type Below = Pick<Resources, 'options'> & Pick<RunningCore, 'core' | 'logs' | 'now'>

export class Servers {
  readonly #below: Below
  readonly #servers = new Map<string, HostedServer>()

  constructor(below: Below) {
    this.#below = below
  }

  /** Peers without servers do not load the code that runs one. */
  async open({ counted, ...init }: ServerInit): Promise<HostedServer> {
    const { HostedServer } = await import('./hosted-server.ts')
    const { options, core, logs } = this.#below
    const { object } = init
    const waitMs = options.proxyWaitMs ?? PORT_WAIT_MS
    const ports = { addresses: options.portsAddresses, waitMs, counted, failed: warnRarely(logs.objects, object) }
    if (!this.#servers.has(object))
      this.#servers.set(object, new HostedServer({ ...init, ports, isRollingOut: () => isRollingOut(core, object) }))
    return this.#servers.get(object)!
  }

  /** Returns the systemd unit that runs an object, or undefined if the peer runs the object itself. */
  unitOf(object: string): HostedServer['unit'] {
    return this.#servers.get(object)?.unit
  }

  problems(): OwnProblem[] {
    const { core, now } = this.#below
    return [...core.objects].flatMap(([object, { state }]) => {
      const unit = this.unitOf(object)
      const found = unit === undefined ? [] : [...findUnitProblems(object, unit, core.turn?.held !== undefined, now())]
      // A version needs no rollback here once this peer neither runs it nor is going to install it.
      const versions = [undefined, state.current?.version, targetOf(state.phase)]
      return found.filter(({ subject }) => versions.includes(subject.version))
    })
  }
}

const isUnsettled = ({ target, serving, why }: ObjectRecord): boolean =>
  target > 0 || !serving || why?.kind === 'minReady'

/** Returns true if this peer or a member of its group has a turn or a pending upgrade of the object, is not serving it, or has to stay ready. */
function isRollingOut(core: Below['core'], object: string): boolean {
  const others = core.members().flatMap(({ peer, self }) => (self ? [] : (core.view.get(peer)?.objects[object] ?? [])))
  if (core.members().some(({ peer }) => core.annexOf(peer).turn !== undefined)) return true
  return [core.versionVector[object], ...others].some(
    (one) => one !== undefined && !isPlacedElsewhere(one) && isUnsettled(one)
  )
}

/** Returns a throttled logger, because every connection to a port may fail for the same reason. */
function warnRarely(log: Logger, object: string): (reason: string) => void {
  const warn = throttled((message) => log.warn({ object }, message))
  return (reason) => warn(reason, {})
}
