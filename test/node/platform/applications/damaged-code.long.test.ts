/** SPEC D10, U36: a release takes files from an earlier bundle that has been damaged since the peer verified it. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { chmodSync, globSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { TillFleet } from '../../../harness/till-fleet.ts'

const AT_ONCE = 'hosts: each\nschedule: { when: immediately, constraints: [] }'

describe('a damaged bundle of an earlier release', function () {
  this.timeout(600_000)
  let fleet: TillFleet
  let release = 0

  async function deploy(settings: string, ...flags: string[]): Promise<void> {
    fleet.commit(++release, `${AT_ONCE}\n${settings}`)
    const { code, out, error } = await fleet.sign('deploy', ...flags)
    assert.equal(code, 0, `${error}${out}${fleet.tills[0]!.daemon.stderr.slice(-20).join('\n')}`)
    for (const till of fleet.tills) await fleet.untilServes(till, release)
  }

  /** Without its pieces, the host can only get the bundle from the other one. */
  function damage(): void {
    const archives = globSync(join(fleet.directory, 'till-1/bundles/*/*.tar'))
    const archive = archives.find((path) => statSync(path).size > 2 ** 21)!
    chmodSync(archive, 0o600)
    writeFileSync(archive, readFileSync(archive).fill(0, 2 ** 20, 2 ** 20 + 8))
    for (const piece of globSync(`${join(archive, '..')}.pieces/*`)) rmSync(piece)
  }

  before(async () => {
    fleet = new TillFleet()
    await fleet.start([[], []], { UPSTART_TEST_SPEED: '5' })
    fleet.commitFiles(0, { 'public/library.txt': randomBytes(2 ** 20).toString('hex') })
    await deploy('rehearse: none')
  })
  after(() => fleet.close())

  const READERS = [
    ['the installation', 'rehearse: none'],
    ['a rehearsal', 'rehearse: all'],
    ['the extraction of the assets', 'rehearse: none\nassets: { /static/: public }'],
    [
      '"migrateOnce"',
      'rehearse: none\ndatabase: none\nmigrateOnce: test -f public/library.txt',
      '--migrate-on',
      'till-1'
    ]
  ] as const
  for (const [reader, settings, ...flags] of READERS)
    it(`D10: is fetched again if ${reader} finds it, and the release succeeds`, async () => {
      damage()
      await deploy(settings, ...flags)
    })
})
