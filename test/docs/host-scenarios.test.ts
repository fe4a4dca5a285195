/** The scenarios of `scripts/hosts` run commands from the manual, and only root can run them. This test notices a renamed section sooner. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { GUIDE_STEPS, guideCommands } from '../rigs/hosts/guide-run.ts'
import { commandsUnder } from '../rigs/hosts/site.ts'
import { blocksOf, commandsOf, readPage } from './pages.ts'

describe('the sections of the manual that scripts/hosts runs', () => {
  it('each exists exactly once, and has commands', () => {
    const titles = globSync(join(import.meta.dirname, '../rigs/hosts/*.ts')).flatMap((path) =>
      [...readFileSync(path, 'utf8').matchAll(/commandsUnder\('([^']+)'/g)].map(([, title]) => title!)
    )
    assert(titles.length > 15, `only ${titles.length} were found`)
    for (const title of titles) assert(commandsUnder(title).length > 0, title)
  })

  it('the scenario "guide" runs every command of the guide for clusters, in order', () => {
    const blocks = blocksOf(readPage('docs/guides/cluster.md')).filter(({ language }) => language === 'sh')
    assert.deepEqual(
      GUIDE_STEPS.flatMap(({ title }) => guideCommands(title)),
      blocks.flatMap(commandsOf)
    )
  })
})
