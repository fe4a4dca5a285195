/** SPEC Y43 on real peers, one with a sandbox if the machine provides one, and one without. Each test depends on those before it. */
import assert from 'node:assert/strict'
import { existsSync, globSync, lstatSync } from 'node:fs'
import { join } from 'node:path'
import { listEarlierStates } from '../../../../node/peer/daemon/objects/earlier-states.ts'
import { NO_SANDBOX, until } from '../../../harness/fleet.ts'
import { TillFleet } from '../../../harness/till-fleet.ts'

const BOUND_MS = 300_000
const BALLAST = 'lib/ballast.txt'

const server = (release: number): string => `const fs = require('node:fs')
require('node:http').createServer((request, response) => {
  const [, action, sale] = request.url.split('/')
  if (action === 'sell') fs.appendFileSync('sales.txt', sale + '\\n', { flush: true })
  if (action === 'sales') return response.end(fs.existsSync('sales.txt') ? fs.readFileSync('sales.txt') : '')
  response.end(action === 'release' ? '${release}' : fs.readFileSync('lib/code.txt'))
}).listen(process.env.PORT)
`

/** Overwrites a shipped file. It does not start on the mark of another release, and notes if its own mark is overwritten. */
const marking = (release: number): string => `${server(release)}
const read = () => fs.readFileSync('lib/mark.txt', 'utf8')
if (read() !== 'shipped' && !read().startsWith('${release} ')) process.exit(1)
fs.writeFileSync('lib/code.txt', read())
const mark = '${release} ' + require('node:crypto').randomUUID().slice(0, 5)
fs.writeFileSync('lib/mark.txt', mark)
setInterval(() => read() === mark || fs.appendFileSync('sales.txt', 'overwritten'), 20)
`

for (const [name, flags] of [
  ['the default sandbox', []],
  ['no sandbox', NO_SANDBOX]
] as const)
  describe(`a large application on a peer with ${name}`, function () {
    this.timeout(900_000)
    let fleet: TillFleet
    /** The directories that the ballast has been written to, by their inodes and times of creation. */
    const copies = new Set<string>()
    before(async () => {
      fleet = new TillFleet()
      await fleet.start([flags], { UPSTART_TEST_SPEED: '5' })
    })
    after(() => fleet.close())

    const till = () => fleet.tills[0]!
    const data = (): string => join(fleet.directory, till().name)
    const find = (pattern: string): string[] => globSync(pattern, { cwd: data() }).map((path) => join(data(), path))

    async function sign(expected: readonly number[], ...args: string[]): Promise<void> {
      const { code, out, error } = await fleet.sign(...args)
      assert.ok(expected.includes(code), `${code}: ${error}${out}${till().daemon.stderr.slice(-20).join('\n')}`)
    }

    function commit(release: number, settings: string, files: Record<string, string> = {}): void {
      const data = 'data: [sales.txt, migrated.txt]'
      fleet.commitFiles(release, {
        'upstart-service.yaml': `name: Till\ncommand: node server.cjs\n${data}\nhosts: one\n${settings}\n`,
        'server.cjs': server(release),
        'lib/code.txt': 'shipped',
        [BALLAST]: 'ballast\n'.repeat(2 ** 20),
        ...files
      })
    }

    /** Does not wait for the roll-out. */
    function deploy(release: number, settings = ''): Promise<void> {
      commit(release, settings)
      return sign([0, 6], 'deploy', '--for', '1ms')
    }

    async function settle(release: number): Promise<void> {
      await fleet.untilServes(till(), release)
      await until('the peer has cleaned up', () => find('objects/Till/*').length === 1, BOUND_MS)
    }

    /** Checks that the ballast was written only twice, and that nothing is lost. */
    async function check(release: number, directories = 2): Promise<void> {
      await settle(release)
      const present = find(`{objects/Till/*/files/object,host/spare-code/Till}/${BALLAST}`)
      for (const path of present) copies.add(`${lstatSync(path).ino} ${lstatSync(path).birthtimeMs}`)
      assert.equal(present.length, directories)
      assert.ok(copies.size <= 2, `${copies.size} copies after release ${release}`)
      assert.equal(await (await fetch(`http://127.0.0.1:${till().port}/code`)).text(), 'shipped')
      assert.deepEqual(await fleet.listLost(till()), [])
      await fleet.sell(till())
    }

    it('Y43: releases, rehearsals, trials and "migrateOnce" share two directories, and kept states have no code', async () => {
      await deploy(1)
      await check(1, 1)
      await deploy(2, 'rehearse: none')
      await check(2)
      await deploy(
        3,
        `migrate: echo 3 > migrated.txt\nskipNoopMigrate: true\ndatabase: none\nmigrateOnce: test -f ${BALLAST}`
      )
      await check(3)
      const kept = listEarlierStates(data()).map(({ path }) => join(path, 'files/object'))
      assert.ok(existsSync(join(kept.at(-1)!, 'sales.txt')))
      assert.ok(!kept.some((path) => existsSync(join(path, BALLAST))))
    })

    it('Y43: a migration that overwrites a shipped file leaves the old version intact', async () => {
      commit(4, 'migrate: echo damaged > lib/code.txt; false')
      // The rehearsal finds the fault, if the peer has a sandbox for one.
      await sign([3, 5], 'deploy')
      await check(3)
    })

    it('Y43: a peer that is killed during a migration installs the release afterwards', async () => {
      await deploy(5, 'migrate: touch began.tmp; sleep 3\nrehearse: none')
      await until('the migration has begun', () => find('objects/Till/*/files/object/began.tmp').length > 0, BOUND_MS)
      await fleet.switchOff(till())
      await fleet.switchOn(till())
      await check(5)
    })

    it('Y43: a kept state gets its code back when it is restored', async () => {
      await deploy(6, 'migrate: echo > sales.txt\nrehearse: none')
      await settle(6)
      await sign([0], 'undo', '--restore-data', '--yes')
      // The state that was given up keeps its code, so no directory is spare.
      await check(5, 1)
    })

    it('Y43: what a step of a rehearsal writes into its code reaches neither another version nor the live service', async () => {
      const get = async (path: string) => await (await fetch(`http://127.0.0.1:${till().port}/${path}`)).text()
      const commitMarking = (release: number): void =>
        commit(release, 'scratch: [/lib/mark.txt, /lib/code.txt]', {
          'server.cjs': marking(release),
          'lib/mark.txt': 'shipped'
        })
      commitMarking(7)
      await sign([0, 6], 'deploy', '--for', '1ms')
      await settle(7)
      await fleet.sell(till())
      commitMarking(8)
      const selling = setInterval(() => void fleet.sell(till()), 500)
      const { code, out, error } = await fleet.sign('deploy').finally(() => clearInterval(selling))
      assert.equal(code, 0, error + out)
      if (!(error + out).includes('sandbox'))
        assert.match(error + out, /a rehearsal on .* reads?\b.* writes?, .*with the rollback/)
      await settle(8)
      assert.equal(await get('code'), 'shipped')
      assert.doesNotMatch(await get('sales'), /overwritten/)
    })
  })
