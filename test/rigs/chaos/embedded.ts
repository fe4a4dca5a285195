/** Lets a host of the testers run its peer inside another program (`libp2p-program.ts`), in place of `upstart-peer`. */
import { join } from 'node:path'
import { PACKAGE_DIRECTORY } from '../../../node/base/startup/package.ts'
import type { Daemon } from '../../harness/daemons.ts'
import type { Breach } from './breach.ts'
import { CHECKOUT } from './checkout.ts'

export const EMBEDDING_PROGRAM = join(import.meta.dirname, 'libp2p-program.ts')
/** The exit code with which that program complains about the service. */
export const EXIT_BAD_GUEST = 9
/** That program always uses the service of this checkout. */
export const CAN_EMBED = CHECKOUT === PACKAGE_DIRECTORY

/** The key belongs to the program, so it is not in the data directory. */
export const nodeKeyFile = (data: string): string => `${data}.key`

export const programOf = (isEmbedded: boolean): string =>
  isEmbedded ? EMBEDDING_PROGRAM : join(CHECKOUT, 'node/bin/upstart-peer.js')

/** Judges a peer that has exited. */
export function judgeGuest({ name, process, stderr }: Daemon): Breach | undefined {
  if (process.exitCode !== EXIT_BAD_GUEST) return undefined
  return { law: 5, kind: 'the service disturbs its program', text: `${name}: ${stderr.slice(-3).join('\n')}` }
}
