/** What the parts of `upstart secrets` share: its input, and the result for each host. */

import type { ReleaseHistory } from '../../../authoring/application/release-history.ts'
import type { ServiceFile } from '../../../authoring/application/service-file.ts'
import { oneLine } from '../../../base/os/text-layout.ts'
import type { FleetOptions } from '../../fleet-selection.ts'
import type { Target } from '../service-targets.ts'
import type { SecretsFormat } from './secrets-format.ts'
import type { SecretsHost, SecretsState, WantedSecrets } from './secrets-host.ts'
import type { SecretsSource } from './secrets-input.ts'
import type { Verdict } from './secrets-verdict.ts'

export interface SecretsOptions extends FleetOptions {
  service?: string
  host?: string[]
  previous?: boolean
  format?: SecretsFormat
  /** It is false with `--no-canary`. */
  canary?: boolean
  /** The timeout for each host, in milliseconds. */
  for: number
}

/** A host that has responded. */
export interface Examined extends Target {
  host: SecretsHost
  isRunning: boolean
  state: SecretsState
}

/**
 * - `written`: The file has changed, and the service reads it when it starts.
 * - `not updated`: The host, or its peer, could not be reached or changed.
 * - `failed`: The service has not restarted, has got worse, or could not be watched. That ends the command.
 * - `not begun`: The command has ended before it was the turn of this host.
 */
export type HostOutcome = 'unchanged' | 'written' | 'restarted' | 'not updated' | 'failed' | 'not begun'

export interface HostResult {
  outcome: HostOutcome
  reason?: string
  /** What was observed after the restart. */
  verdict?: Verdict['kind']
  /** Whether the host has restarted with its previous file again. */
  restored?: true
}

export interface SecretsPlan {
  service: ServiceFile
  history: ReleaseHistory
  /** The path on the hosts, and the names that the deployed releases require. */
  wanted: WantedSecrets
  /** It is undefined with `--previous`. */
  source: SecretsSource | undefined
}

export const notUpdated = (reason: string): HostResult => ({ outcome: 'not updated', reason: oneLine(reason) })
