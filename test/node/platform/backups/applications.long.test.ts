/** SPEC D34, D35: the backups of an application hold its code once, and each of them is complete. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chmodSync, globSync, mkdirSync, readFileSync, statSync, truncateSync } from 'node:fs'
import { readAbout } from '../../../../node/platform/backups/contents.ts'
import { ReleaseFleet } from '../../../harness/release-fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { inProcess } from '../../cli/in-process.ts'

const LIBRARY = randomBytes(12 * 2 ** 20)

describe('the backups of an application', function () {
  this.timeout(600_000)
  let fleet: ReleaseFleet
  before(async () => {
    fleet = await ReleaseFleet.start()
  })
  after(() => fleet.close())

  const shell = (line: string): string => execFileSync('sh', ['-ec', line], { cwd: fleet.directory, encoding: 'utf8' })
  const findLibraries = (data: string): string[] =>
    globSync(fleet.path(`${data}/objects/Shop/*/files/object/lib/library`))
  const countLibraries = (data: string): number =>
    findLibraries(data).filter((file) => readFileSync(file).equals(LIBRARY)).length

  async function upstart(line: string): Promise<void> {
    const { code, out, error } = await inProcess(fleet.directory, line.split(' '), 'upstart')
    assert.equal(code, 0, out + error)
  }

  async function release(number: number): Promise<void> {
    fleet.commit(number, true)
    await fleet.upstart(['deploy', '--sign', fleet.path('me')], fleet.app.directory)
  }

  it('D34, D35: they share the code, and the copy of one restores a host that serves, upgrades and passes the code on', async () => {
    fleet.app.write({ 'lib/library': LIBRARY })
    mkdirSync(fleet.path('week'))
    for (const day of [1, 2]) {
      await release(day)
      await upstart(`backup week/${day} --data first --every 1d`)
    }
    assert.ok(Number.parseInt(shell('du -sk week'), 10) * 1024 < 1.5 * LIBRARY.length, shell('du -ak week'))
    shell('mkdir copy; tar -c -C week/2 . | tar -xp -C copy; cd copy; sha256sum --quiet --check SHA256SUMS')
    await fleet.stop(fleet.first)
    for (const lost of ['week', 'first']) removeDirectory(fleet.path(lost))
    await upstart('restore copy --data first')
    assert.equal(countLibraries('first'), 1)
    fleet.first = await fleet.startHost('first')
    await fleet.untilServes(fleet.first, 2)
    await release(3)
    assert.equal(await fleet.ask(fleet.first), '3:1,2,3')
    const second = await fleet.startHost('second')
    await fleet.untilServes(second, 3)
    await fleet.stop(second)
  })

  it('D35: the application is restored alone, also after a rollback', async () => {
    await fleet.upstart(['undo', '--sign', fleet.path('me')])
    await fleet.untilServes(fleet.first, 2)
    await upstart('backup undone --data first')
    assert.deepEqual(findLibraries('undone'), [])
    await fleet.stop(fleet.first)
    removeDirectory(fleet.path('first/objects/Shop'))
    await upstart('restore undone --data first --service Shop --replace')
    assert.equal(countLibraries('first'), 1)
  })

  function damageArchive(directory: string): void {
    const file = globSync(fleet.path(`${directory}/bundles/*/*.tar`)).find(
      (one) => statSync(one).size > LIBRARY.length
    )!
    chmodSync(file, 0o600)
    truncateSync(file, 1)
  }

  it('D34, D35: damaged code is taken from wherever it is intact, and never costs the data', async () => {
    shell('mkdir alone; mv undone alone; rm -r copy')
    damageArchive('alone/undone')
    await upstart('restore alone/undone --data first --replace')
    assert.equal(countLibraries('first'), 1)
    damageArchive('first')
    await upstart('backup whole --data first')
    assert.equal(readAbout(fleet.path('whole')).omittedCode, undefined)
    assert.equal(countLibraries('whole'), 1)
    await assert.rejects(upstart('restore alone/undone --data first --replace'), /--accept-damaged-code/)
    await upstart('restore alone/undone --data first --replace --accept-damaged-code')
    fleet.first = await fleet.startHost('first')
    await fleet.startHost('second')
    await fleet.untilServes(fleet.first, 2)
    assert.equal(await fleet.ask(fleet.first), '2:1,2,3')
  })
})
