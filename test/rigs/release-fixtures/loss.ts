/**
 * Creates the fixtures of a peer that was killed after the database of its program had been deleted. The program is version 1 of
 * `programs/journal`. Everything is stored in the directory `loss`:
 *
 * - `peer` is the data directory. It has the record of the deleted files, a copy of them, and the summary of a complete backup.
 * - `answers.json` maps the names of commands to their `--json` output.
 */
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Daemons } from '../../../test/harness/daemons.ts'
import { freePort } from '../../../test/harness/free-port.ts'
import { ask } from '../../../test/node/platform/rehearsal/daemon/site.ts'
import { createOpenFleet, FAR, type Place, removeCaches, startPeer, until, upstart } from './programs.ts'

/** The amounts that the program acknowledged before and after the deletion. */
export const LOSS_ENTRIES = { before: 1.25, after: 2.5 } as const

/** Lists the files of the program's database. */
export const findDatabase = (data: string): string[] =>
  globSync(join(data, 'objects/Journal/*/files/object/journal.db*'))

/** @returns the port at which the peer serves the program */
export async function startLossPeer(daemons: Daemons, place: Place): Promise<number> {
  const port = await freePort()
  const flags = ['--root', 'root.json', '--name', 'peer', '--report-interval', '500ms']
  const peer = await startPeer(daemons, place, 'peer', ...flags, '--proxy', `Journal@1=127.0.0.1:${port}`)
  place.environment['UPSTART_PEER'] = peer.addresses[0]!
  return port
}

export async function storeLoss(parent: Place, sources: string): Promise<void> {
  const place = await createOpenFleet(parent, 'loss')
  const data = join(place.directory, 'peer')
  const run = (...args: string[]) => upstart(place, ...args)
  await run('pack', join(sources, 'v1'), '--no-check', '--sign', 'me', ...FAR)
  const daemons = new Daemons(place.directory, 'root.json')
  try {
    const port = await startLossPeer(daemons, place)
    await run('inject', 'v1.upgrade')
    await run('wait', '1')
    await ask(port, 'PUT', '/entries/before', { euros: LOSS_ENTRIES.before })
    await run('backup', 'backup', '--data', 'peer')
    for (const path of findDatabase(data)) rmSync(path)
    await ask(port, 'PUT', '/entries/after', { euros: LOSS_ENTRIES.after })
    const writtenAt = Date.now()
    await until('the loss is reported', async () =>
      (await run('status')).fleetProblems.some(({ kind }: any) => kind === 'deleted')
    )
    const readRecord = () => JSON.parse(readFileSync(join(data, 'deleted-files/Journal/record.json'), 'utf8'))
    await until('the copy has the last write', async () => readRecord().copy?.at > writtenAt)
    writeFileSync(join(place.directory, 'answers.json'), JSON.stringify({ status: await run('status') }))
  } finally {
    await daemons.end('SIGKILL')
  }
  rmSync(join(place.directory, 'backup'), { recursive: true })
  removeCaches(data)
}
