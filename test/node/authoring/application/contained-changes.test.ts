import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  containsChanges,
  describeRecentChanges,
  type RunningCommit
} from '../../../../node/authoring/application/contained-changes.ts'
import { Checkout, isBlob } from '../../../../node/authoring/application/git.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'

const page = (first: string, last: string): string => `${first}\n2\n3\n4\n5\n${last}\n`

describe('a commit that does not descend from the running one', () => {
  let top: string
  let app: Repository
  let running: RunningCommit

  /** Releases a branch that adds, edits and deletes a file, and then moves the main branch on. */
  beforeEach(async () => {
    top = mkdtempSync(join(tmpdir(), 'upstart-contained-'))
    app = new Repository(join(top, 'app'))
    app.commit('start', { page: page('old', 'old'), obsolete: '' })
    app.git('checkout', '--quiet', '-b', 'hotfix')
    app.commit('edit', { page: page('fixed', 'old') })
    rmSync(app.path('obsolete'))
    const commit = app.commit('add and delete', { 'lib/fix': '1' })
    const recent = await describeRecentChanges((await Checkout.find(app.path('lib')))!, commit)
    const shipped = [readFileSync(app.path('page'))]
    running = { commit, recent, findShipped: async (id) => shipped.find((contents) => isBlob(contents, id)) }
    app.git('checkout', '--quiet', 'main')
    app.commit('other work', { page: page('old', 'new') })
  })
  afterEach(() => removeDirectory(top))

  /** Asks the repository that has the running commit, and a clone that lacks it. */
  async function ask(...cloneOptions: string[]): Promise<(boolean | undefined)[]> {
    const clone = mkdtempSync(join(top, 'clone-'))
    app.git('clone', '--quiet', '--single-branch', ...cloneOptions, `file://${app.directory}`, clone)
    const own = app.git('rev-parse', 'HEAD')
    const askIn = async (directory: string) => await containsChanges((await Checkout.find(directory))!, own, running)
    return [await askIn(app.directory), await askIn(clone)]
  }
  function squash(files: Record<string, string> = {}): void {
    app.git('merge', '--quiet', '--squash', 'hotfix')
    app.commit('squashed', files)
  }

  it('U33: it contains the changes after a squash merge, even if later commits build on them', async () => {
    assert.deepEqual(await ask(), [false, false])
    squash()
    app.commit('more', { page: page('improved', 'new'), 'lib/fix': '2' })
    assert.deepEqual(await ask(), [true, true])
    assert.deepEqual(await ask('--depth=1'), [true, undefined])
  })

  it('U33: it contains the changes after a rebase of all commits, but not of some', async () => {
    app.git('cherry-pick', 'hotfix~')
    assert.deepEqual(await ask(), [false, false])
    app.git('cherry-pick', 'hotfix')
    assert.deepEqual(await ask(), [true, true])
  })

  const losses = { edit: { page: page('old', 'newer') }, deletion: { obsolete: '' }, addition: { 'lib/fix': 'other' } }
  for (const [what, files] of Object.entries(losses))
    it(`U33: it lacks the changes if the squash merge has lost one ${what}`, async () => {
      squash(files)
      assert.deepEqual(await ask(), [false, false])
    })

  it('U33: contents that cannot be read never count as contained', async () => {
    squash()
    running.findShipped = async () => undefined
    assert.deepEqual(await ask(), [true, false])
    running.recent = undefined
    assert.deepEqual(await ask(), [true, undefined])
  })

  it('U33: the record covers no commit whose changes would make it too large', async () => {
    const large = app.commit('many', Object.fromEntries(Array.from({ length: 501 }, (_, at) => [`many/${at}`, ''])))
    const commit = app.commit('small', { small: '' })
    const { ancestors, files } = await describeRecentChanges((await Checkout.find(app.directory))!, commit)
    assert.deepEqual([ancestors, Object.keys(files).length], [[large], 1])
  })
})
