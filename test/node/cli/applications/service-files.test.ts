import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { findOwnService, selectServiceFile } from '../../../../node/cli/applications/service-files.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { Repository } from '../../../harness/repository.ts'

const describing = (name: string): string => `name: ${name}\ncommand: node server.js\nhosts: one\n`

describe('the service file that deploy or undo means', () => {
  const start = process.cwd()
  let top: Repository
  beforeEach(() => {
    top = new Repository(mkdtempSync(join(tmpdir(), 'upstart-selection-')))
    top.write({ 'shop/upstart-service.yaml': describing('Shop'), 'shop/lib/a.js': '', 'billing/a.js': '' })
  })
  afterEach(async () => {
    process.chdir(start)
    await removeDirectory(top.directory)
  })

  async function select(directory: string, path?: string, name?: string): Promise<string | undefined> {
    process.chdir(top.path(directory))
    return (await selectServiceFile(path, name, top.path('upstart-fleet.yaml')))?.settings.name
  }
  const NEIGHBOUR = { name: 'Usage', message: /only if you name it.*upstart deploy \.\./s }

  it('U30: it is the file here, in an enclosing directory, or in the only directory below', async () => {
    for (const directory of ['shop', 'shop/lib', '.']) assert.equal(await select(directory), 'Shop')
  })

  it('U30: it may end in .yml, but a directory with both files is refused', async () => {
    top.write({ 'billing/upstart-service.yml': describing('Billing'), 'billing/lib/a.js': '' })
    assert.deepEqual([await select('billing/lib'), await select('.', 'billing')], ['Billing', 'Billing'])
    top.write({ 'billing/upstart-service.yaml': describing('Billing') })
    await assert.rejects(select('billing'), { name: 'Usage', message: /both .*\.yaml and .*\.yml exist/ })
  })

  it('U30: it is never that of a neighbouring directory, unless the command names it', async () => {
    await assert.rejects(select('billing'), NEIGHBOUR)
    assert.deepEqual([await select('billing', '../shop'), await select('billing', undefined, 'Shop')], ['Shop', 'Shop'])
  })

  it('U30: the search does not leave the repository', async () => {
    for (const directory of ['billing', 'shop/lib']) {
      new Repository(top.path(directory)).commit('first')
      await assert.rejects(select(directory), NEIGHBOUR)
      await assert.rejects(select(directory, undefined, 'Shop'), NEIGHBOUR)
    }
  })

  it('U30: the numbered directories of another repository are not released either', async () => {
    await removeDirectory(top.path('shop'))
    top.write({ 'shop/v1/upgrade.ts': '' })
    assert.equal(await select('billing'), undefined)
    new Repository(top.path('billing')).commit('first')
    await assert.rejects(select('billing'), NEIGHBOUR)
  })

  const findOwn = (directory: string): Promise<string | undefined> => {
    process.chdir(top.path(directory))
    return findOwnService()
  }

  it('C37: undo means the service of the directory, and never that of a neighbour', async () => {
    top.write({ 'mail/upstart-service.yml': describing('Mail'), 'shop/db/v1/upgrade.ts': '' })
    const directories = { shop: 'Shop', 'shop/lib': 'Shop', mail: 'Mail', billing: undefined, 'shop/db': undefined }
    for (const [directory, name] of Object.entries(directories)) assert.equal(await findOwn(directory), name, directory)
  })

  it('C37: at the top of a repository, undo means its only service, and asks if there are several', async () => {
    assert.equal(await findOwn('.'), undefined)
    top.commit('first')
    assert.equal(await findOwn('.'), 'Shop')
    top.write({ 'mail/upstart-service.yaml': describing('Mail') })
    await assert.rejects(findOwn('.'), /several services.*upstart undo Mail.*upstart undo Shop/s)
  })

  it('C37: undo does not turn to the whole fleet if the service file is broken', async () => {
    top.write({ 'shop/upstart-service.yaml': 'name: [' })
    await assert.rejects(findOwn('shop'), /upstart-service\.yaml.*upstart undo SERVICE/s)
  })
})
