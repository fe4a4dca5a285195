/**
 * Creates `verdicts.json`, which records how a release judges all upgrade files that it has stored. Every file is offered to every
 * stored fleet, so the verdicts include the refusals of foreign entries.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { openUpgradeFile } from '../../../node/peer/bundles/upgrade-file.ts'
import type { openTrust } from '../../../src/trust/trust.ts'
import type { UpgradeLog } from '../../../src/upgrade/log.ts'
import type { checkSchedules } from '../../../src/upgrade/schedule-checks.ts'
import type { Place } from './programs.ts'

/** The code with which a release verifies an upgrade file and accepts its entry. */
export interface Judges {
  openUpgradeFile: typeof openUpgradeFile
  openTrust: typeof openTrust
  UpgradeLog: typeof UpgradeLog
  checkSchedules: typeof checkSchedules
}

/** Paths are relative to the stored directory. A verdict is `verified`, the result of `UpgradeLog.add`, or the name of a refusal. */
export interface Verdicts {
  /** The hash of each entry, and the verdicts on its bundle as it is, and with one changed byte. */
  files: Record<string, { hash: string; intact: string; damaged: string }>
  /** For the first root of each fleet, the verdict on each entry, and the hash of the head that results. */
  fleets: Record<string, { entries: Record<string, string>; head: string }>
}

async function judge(work: () => Promise<string>): Promise<string> {
  try {
    return await work()
  } catch (error) {
    // The class `Refusal` of another release is a different class.
    if (!(error instanceof Error && 'problem' in error)) throw error
    return error.name
  }
}

async function judgeFile({ openUpgradeFile }: Judges, path: string): Promise<Verdicts['files'][string]> {
  const verify = async (bytes: Uint8Array): Promise<string> => {
    await using file = await openUpgradeFile(bytes)
    await file.verify()
    return 'verified'
  }
  const bytes = readFileSync(path)
  const intact = await judge(() => verify(bytes))
  // The bundle is most of the file.
  bytes[Math.floor(bytes.length / 2)]! ^= 1
  const damaged = await judge(() => verify(bytes))
  await using file = await openUpgradeFile(path)
  return { hash: file.envelope.hash, intact, damaged }
}

async function judgeFleet(judges: Judges, directory: string, root: string, files: readonly string[]) {
  const rotations = root === 'root.json' ? ['2.root.json'] : []
  let trust = judges.openTrust(readFileSync(join(directory, root)))
  for (const name of rotations) trust = trust.withRoot(readFileSync(join(directory, name)))
  const log = new judges.UpgradeLog(trust.fleet)
  const entries: Record<string, string> = {}
  for (const name of files)
    entries[name] = await judge(async () => {
      await using file = await judges.openUpgradeFile(join(directory, name))
      const entry = trust.openEntry(file.envelope.bytes)
      const earlier = log.chain.map(({ manifest }) => manifest)
      if (log.wouldBecomeHead(entry)) judges.checkSchedules(entry.manifest, earlier)
      return log.add(entry)
    })
  return { entries, head: log.head.hash }
}

export async function judgeStored(judges: Judges, directory: string): Promise<Verdicts> {
  const find = (...patterns: string[]): string[] => globSync(patterns, { cwd: directory }).sort()
  const files = find('*.upgrade', '*/*.upgrade')
  const verdicts: Verdicts = { files: {}, fleets: {} }
  for (const name of files) verdicts.files[name] = await judgeFile(judges, join(directory, name))
  for (const root of find('root.json', '[a-z]*.root.json', '*/root.json'))
    verdicts.fleets[root] = await judgeFleet(judges, directory, root, files)
  return verdicts
}

export async function storeVerdicts({ release, directory }: Place): Promise<void> {
  const load = (path: string) => import(join(release, 'dist', path))
  const judges: Judges = {
    ...(await load('node/peer/bundles/upgrade-file.js')),
    ...(await load('src/trust/trust.js')),
    ...(await load('src/upgrade/log.js')),
    ...(await load('src/upgrade/schedule-checks.js'))
  }
  writeFileSync(join(directory, 'verdicts.json'), JSON.stringify(await judgeStored(judges, directory)))
}
