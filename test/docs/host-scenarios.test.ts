/** The scenarios of `scripts/hosts` run commands from the manual, and only root can run them. This test notices a renamed section sooner. */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { commandsUnder } from '../../scripts/src/hosts/site.ts'

describe('the sections of the manual that scripts/hosts runs', () => {
  it('each exists exactly once, and has commands', () => {
    const titles = globSync(join(import.meta.dirname, '../../scripts/src/hosts/*.ts')).flatMap((path) =>
      [...readFileSync(path, 'utf8').matchAll(/commandsUnder\('([^']+)'/g)].map(([, title]) => title!)
    )
    assert(titles.length > 15, `only ${titles.length} were found`)
    for (const title of titles) assert(commandsUnder(title).length > 0, title)
  })
})
