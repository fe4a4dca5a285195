/** SPEC Y43: the steps of a rehearsal rely on each other's check of the shared directory, and sync nothing. */
import assert from 'node:assert/strict'
import fs, { chmodSync, linkSync, lstatSync, mkdirSync, readdirSync, renameSync, rmSync, statfsSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { mock } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { formatStamp } from '../../../../node/base/files/copied-files.ts'
import { fileCalls } from '../../../../node/base/files/file-calls.ts'
import { LOCAL_SYSTEMS } from '../../../../node/base/files/file-sync.ts'
import { fingerprint, RECORD, readRecord, writeRecord } from '../../../../node/library/program/installation-record.ts'
import { sealHandlers, sealsIn } from '../../../../node/peer/processes/seal-store.ts'
import { CodeDirectory, type ShippedCode } from '../../../../node/platform/applications/sandbox/code-directory.ts'
import parkState from '../../../../node/platform/applications/sandbox/parked-state.ts'
import { Site, type Version, writeFiles } from '../../library/program/application-fixture.ts'

const FILLER = Object.fromEntries(Array.from({ length: 500 }, (_, at) => [`filler/${at}`, '']))
const TIME_MS = 1_000_000

/** Describes everything below a directory, except for the record. */
function describeTree(directory: string): string[] {
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((path) => path !== RECORD)
  return paths.sort().map((path) => {
    const status = lstatSync(join(directory, path))
    const details = status.isDirectory() ? [] : [status.nlink, Math.round(status.mtimeMs)]
    return [path, status.mode, fingerprint(join(directory, path)), ...details].join(' ')
  })
}

/** What an application may do to its code. */
const DAMAGES: Record<string, (directory: string) => void> = {
  nothing: () => undefined,
  'adds files': (directory) => writeFiles(directory, { 'lib/cache/one': '', 'filler/own': '' }),
  'rewrites a file': (directory) => writeFiles(directory, { 'lib/same': 'SAME' }),
  'writes the same contents': (directory) => writeFiles(directory, { 'lib/same': 'same' }),
  'deletes a file': (directory) => rmSync(join(directory, 'lib/same')),
  'deletes an empty directory': (directory) => rmSync(join(directory, 'empty'), { recursive: true }),
  'changes the mode of a file': (directory) => chmodSync(join(directory, 'lib/same'), 0o600),
  'changes the mode of a directory': (directory) => chmodSync(join(directory, 'empty'), 0o711),
  'links a file': (directory) => linkSync(join(directory, 'lib/same'), join(directory, 'link')),
  'forges the record': (directory) => {
    writeFiles(directory, { 'lib/same': 'SAME' })
    const record = readRecord(directory)
    const at = Object.keys(record.files).indexOf('lib/same')
    record.stamps!.files[at] = formatStamp(lstatSync(join(directory, 'lib/same')))
    writeRecord(directory, record)
  }
}

describe('the code of a large application in a rehearsal @long', function () {
  this.timeout(120_000)
  let site: Site
  let versions: Version[]
  let attempts = 0

  before(async function () {
    if (!LOCAL_SYSTEMS.has(statfsSync('/var/tmp').type)) this.skip() // lacks: ext4, XFS or btrfs
    site = new Site(true, '/var/tmp')
    const both = { ...FILLER, 'lib/same': 'same', 'empty/': '' }
    versions = [
      await site.version({ ...both, 'lib/code': '1', 'old/deep/file': '', a: '', 'b/file': '' }, { data: [] }),
      await site.version({ ...both, 'lib/code': '22', 'new/file': '', 'a/file': '', b: '' }, { data: [] })
    ]
  })
  after(() => site?.remove())
  afterEach(() => {
    mock.restoreAll()
    syncBuiltinESMExports()
  })

  function codeOf(version: Version, isRehearsal: boolean): ShippedCode {
    const directory = sealsIn(site.root)
    const report = (seal: unknown): void => void Reflect.apply(sealHandlers(directory)['sealed']!, undefined, [[seal]])
    return { ...version, seals: { directory, report, isRehearsal } }
  }

  /** Borrows the spare directory for a version, and gives it back after `use`. */
  async function run(version: Version, isRehearsal: boolean, use: (directory: string) => void): Promise<void> {
    const attempt = join(site.root, `attempt-${++attempts}`)
    const directory = join(attempt, 'files/object')
    await site.spare!.lend(attempt)
    const code = await CodeDirectory.update(join(attempt, '.code'), codeOf(version, isRehearsal), () => TIME_MS)
    // A file that has just been written gets no stamp.
    if (attempts % 3 !== 0) await delay(25)
    code.record({ dropped: new Map(), history: [] })
    mkdirSync(join(attempt, 'files'))
    renameSync(join(attempt, '.code'), directory)
    use(directory)
    await site.spare!.reclaim(attempt, parkState)
  }

  async function describeFresh(version: Version): Promise<string[]> {
    const directory = join(site.root, `fresh-${++attempts}`)
    await CodeDirectory.update(directory, version, () => TIME_MS)
    return describeTree(directory)
  }

  for (const [name, damage] of Object.entries(DAMAGES))
    it(`Y43: the next step gets exactly the files of its version after a step that ${name === 'nothing' ? 'changes nothing' : name}`, async () => {
      const expected = [await describeFresh(versions[0]!), await describeFresh(versions[1]!)]
      for (const at of [0, 0, 1, 1, 0, 1])
        await run(versions[at]!, true, (directory) => {
          assert.deepEqual(describeTree(directory), expected[at])
          damage(directory)
        })
    })

  it('Y43: a step does not list a directory that the previous step has checked', async () => {
    await run(versions[0]!, true, DAMAGES['adds files']!)
    const listed = mock.method(fs, 'readdirSync')
    syncBuiltinESMExports()
    await run(versions[1]!, true, () => assert.equal(listed.mock.callCount(), 0))
  })

  it('Y43: a directory that was lent and not used is checked again', async () => {
    const expected = await describeFresh(versions[0]!)
    await run(versions[0]!, true, () => undefined)
    const attempt = join(site.root, 'unused')
    await site.spare!.lend(attempt)
    writeFiles(join(attempt, '.code'), { 'lib/same': 'SAME' })
    await site.spare!.reclaim(attempt, parkState)
    await run(versions[0]!, true, (directory) => assert.deepEqual(describeTree(directory), expected))
  })

  it('Y43: the live service gets a directory that is checked and synced, even if it needs no other file', async function () {
    const calls = fileCalls()
    if (calls === undefined) return this.skip() // lacks: koffi
    const expected = await describeFresh(versions[0]!)
    const synced = mock.method(calls, 'syncFileSystem')
    await run(versions[0]!, true, () => undefined)
    await run(versions[0]!, true, () => undefined)
    assert.equal(synced.mock.callCount(), 0)
    writeFiles(join(site.root, 'spare-code/App'), { 'lib/same': 'SAME' })
    await run(versions[0]!, false, (directory) => assert.deepEqual(describeTree(directory), expected))
    assert.equal(synced.mock.callCount(), 1)
  })
})
