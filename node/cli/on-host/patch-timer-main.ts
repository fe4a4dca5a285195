/** The program that the timer of `host patch --every` starts, as root. It reaches only its own peer, and needs no operator's key. */
import { extname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../src/error-codes.ts'
import { Refusal } from '../../../src/errors.ts'
import { readBoot } from '../../base/os/reboot-need.ts'
import { type Client, createClient } from '../../client.ts'
import { readPeerKey } from '../../peer/keys/peer-key.ts'
import { listLocalAddresses, readInstalledPeer } from '../../platform/hosts/installed-peer.ts'
import { describeLockWait, LOCK_WAIT_MS, openLocalSystem } from '../../platform/hosts/patching/local-host.ts'
import { type InstalledTimer, PatchFiles } from '../../platform/hosts/patching/patch-files.ts'
import { download, hasWork, survey } from '../../platform/hosts/patching/patch-steps.ts'
import { processTerminal } from '../command-output.ts'
import { toUnreachable } from '../connection.ts'
import { findConfigurationFile } from '../host-defaults.ts'
import { readRecipePackages } from '../hosts/recipe-packages.ts'
import { maintain } from './maintain.ts'
import { POLL_MS, runTimer, type TimedTurn, type TimerHost } from './patch-timer.ts'

const PATCHER = join(import.meta.dirname, `../../platform/hosts/patching/main${extname(import.meta.filename)}`)

/** A shutdown has to wait for dpkg, however little was left of the window. This is the `TimeoutStopSec` of the timer's service. */
const EXIT_WAIT_MS = 30 * 60_000

const log = (line: string): void => void process.stderr.write(`${line}\n`)

/** A status that cannot be read does not show that the fleet is fine. */
function doubt(error: unknown): false {
  log(errorMessage(error))
  return false
}

class LocalTimerHost implements TimerHost {
  readonly files = new PatchFiles()
  readonly now = Date.now
  readonly sleep = (ms: number): Promise<void> => delay(ms)
  readonly log = log
  readonly #installed = readInstalledPeer(findConfigurationFile() ?? '/etc/upstart-peer/peer.yaml')
  #client: Client | undefined

  async #connect(): Promise<Client> {
    if (this.#client !== undefined) return this.#client
    const { data, root, file } = this.#installed
    const key = join(data, 'peer.key')
    const peers = listLocalAddresses(this.#installed, (await readPeerKey(key)).peer)
    if (peers.length === 0) throw new Error(`the timer cannot reach the peer, because ${file} names no fixed port`)
    const credentials = { ticket: new Uint8Array(), key }
    this.#client = await createClient({ root, peers, credentials })
    return this.#client
  }

  /** A client may turn to another peer, whose status says nothing about this host. */
  async status(): ReturnType<TimerHost['status']> {
    const read = async () => await (await this.#connect()).status()
    const status = await read().catch(toUnreachable)
    const { peer } = await readPeerKey(join(this.#installed.data, 'peer.key'))
    if (!(status instanceof Refusal) && status.peer === peer) return status
    await this.close()
    return undefined
  }

  async prepare({ isSecurity, mayReboot }: InstalledTimer): Promise<boolean> {
    const system = openLocalSystem({ lockWaitMs: LOCK_WAIT_MS, onLocked: (holder) => log(describeLockWait(holder)) })
    const host = { system, boot: readBoot(), owned: await readRecipePackages(await this.#connect()), isSecurity }
    const found = await survey(host, true)
    if (found.updates.length > 0) await download(host)
    return hasWork(found, mayReboot)
  }

  async patch({ isSecurity, mayReboot }: InstalledTimer, turn: TimedTurn): ReturnType<TimerHost['patch']> {
    const flags = ['--unattended', ...(isSecurity ? ['--security'] : []), ...(mayReboot ? ['--reboot'] : [])]
    // A version may have been deployed since the download.
    const words = [
      process.execPath,
      PATCHER,
      'patch',
      ...flags,
      '--',
      ...(await readRecipePackages(await this.#connect()))
    ]
    process.env['UPSTART_DONE'] = turn.done.join(' ')
    const { json, text } = await maintain(
      words,
      {
        ...{ data: this.#installed.data, for: turn.waitMs, reason: 'host patch', wait: false },
        unlessLeader: turn.unlessLeader,
        exitWaitMs: EXIT_WAIT_MS,
        condition: { isMet: () => turn.isStillDue().catch(doubt), everyMs: POLL_MS }
      },
      processTerminal
    )
    log(text)
    if (json['ran'] === true) return json['outcome'] === 'failed' ? 'failed' : 'done'
    return json['outcome'] === 'leader' ? 'leader' : 'not begun'
  }

  async close(): Promise<void> {
    await this.#client?.close()
    this.#client = undefined
  }
}

try {
  const host = new LocalTimerHost()
  process.exitCode = (await runTimer(host).finally(() => host.close())) ? 0 : 1
} catch (error) {
  log(errorMessage(error))
  process.exitCode = 1
}
