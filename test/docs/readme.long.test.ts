/** Follows the README on real peers. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { blocksOf, blocksUnder, commandsOf, readPage, shell } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'README.md'

describe(PAGE, function () {
  this.timeout(600_000)
  const page = readPage(PAGE)
  const release = blocksUnder(page, 'Release an application')
  const [launch, injection, simulation] = blocksUnder(page, 'Launch, inject, simulate')
  const check = blocksUnder(page, 'Find the bugs between versions')
  let reader: Reader
  beforeEach(async () => {
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: ['4101', '4102', '7070'] })
    reader.forgetGitIdentity()
    await reader.enterClone()
  })
  afterEach(() => reader.close())

  it('its application is released and migrated, and the fleet starts again with its data', async () => {
    assert.equal(blocksOf(page).filter(({ language }) => language === 'sh').length, release.length + check.length + 3)
    await reader.followBlocks(release)
    const [again] = commandsOf(release.at(-1)!).filter(({ command }) => command.startsWith('curl '))
    const stopped = { ...release[0]!, info: 'exits 1', text: '$ upstart status\n…' }
    const started = { ...release[0]!, text: `$ upstart fleet new --local 2\n…\n$ ${again!.command}\n${again!.output}` }
    await reader.followBlocks([stopped, started])
    const { text } = await shell('upstart fleet new --local 2', reader.workingDirectory, reader.environment)
    const address = new URL(/^dashboard: (\S+)$/m.exec(text)![1]!)
    assert.equal((await fetch(new URL(`/api/status${address.search}`, address))).status, 200)
    const dashboard = await fetch(address)
    assert.match(await dashboard.text(), /^<!doctype html>/i)
  })

  it('its peers install the injected upgrade, its simulation writes the plot for a smaller fleet, and its check finds the bug', async () => {
    await reader.followBlocks([launch!])
    const run = async (command: string): Promise<string> =>
      (await shell(command, reader.workingDirectory, reader.environment)).text
    assert.match(
      await run('upstart init other --service Other'),
      /\nnext: export UPSTART_ROOT=root\.json\nthen: upstart pack /
    )
    await reader.followBlocks([{ ...injection!, text: injection!.text.replace('$ kill $(jobs -p)', '').trim() }])
    Object.assign(reader.environment, { UPSTART_ROOT: 'root.json', UPSTART_PEER: reader.environment['A'] })
    await reader.followBlocks(blocksUnder(readPage('docs/tasks/monitoring.md'), 'Version vectors'))
    await reader.run({ ...injection!, text: '$ kill $(jobs -p)' })
    Object.assign(reader.environment, { UPSTART_ROOT: undefined, UPSTART_PEER: undefined })
    await reader.run({ ...simulation!, text: simulation!.text.replace('\n', ' --peers 12\n') })
    assert(existsSync(join(reader.directory, 'trial/report/compared-upgraded.svg')))
    await reader.followBlocks(check)
  })
})
