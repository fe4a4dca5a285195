/** Checks that the commands of docs/tasks/releasing.md tell equal code in two fleets from different code. */
import assert from 'node:assert/strict'
import { appendFile, mkdir, mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { removeDirectory } from '../harness/removal.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { type Ended, readPage, shell } from './pages.ts'

describe('docs/tasks/releasing.md', function () {
  this.timeout(120_000)
  let directory: string
  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-staging-'))
  })
  after(() => removeDirectory(directory))

  async function upstart(line: string, within = '.'): Promise<void> {
    const { code, error } = await inProcess(join(directory, within), line.split(' '), 'upstart')
    assert.equal(code, 0, error)
  }

  const pack = (fleet: string, rest: string): Promise<void> =>
    upstart(`pack ${rest} --no-check --context ${fleet}/upstart-fleet.yaml`)

  /** Runs the page's comparison. Packing a version stands in for fetching it, which returns the same file. */
  async function compare(): Promise<Ended> {
    const commands = readPage('docs/tasks/releasing.md').match(/^ {4}(?:mkdir staging-code|tar|diff) .*$/gm)!
    assert.equal(commands.length, 4)
    return await shell(`rm -rf *-code && ${commands.join(' && ')}`, directory, process.env)
  }

  it('the comparison finds no difference between the same sources, and finds an edit', async () => {
    await upstart('init shop --service Cart')
    for (const fleet of ['staging', 'production']) {
      await mkdir(join(directory, fleet))
      await upstart(`fleet new ${fleet}`, fleet)
      await pack(fleet, `shop/v1 -o ${fleet}/v1.upgrade`)
    }
    await upstart('init shop --parent staging/v1.upgrade')
    const packNext = (fleet: string) => pack(fleet, `shop/v2 --parent ${fleet}/v1.upgrade -o ${fleet}.upgrade`)
    await packNext('staging')
    await packNext('production')
    assert.deepEqual(await compare(), { code: 0, text: '' })

    await appendFile(join(directory, 'shop/v2/cart.ts'), "console.log('edited')\n")
    await packNext('production')
    const { code, text } = await compare()
    assert.equal(code, 1)
    assert.match(text, /edited/)
  })
})
