import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { findOldPath, type OldPathSearch } from '../../../../../node/platform/adoption/daemon/old-path-search.ts'
import { Place } from '../../../peer/processes/fixture.ts'

describe("the search for the old data path in a server's settings", () => {
  let place: Place
  const at = (name: string): string => join(place.directory, name)
  beforeEach(() => {
    place = new Place()
    mkdirSync(at('files'))
  })
  afterEach(() => place.remove())

  const find = (recipe: OldPathSearch['recipe'], granted: string[] = []) =>
    findOldPath({ recipe, paths: ['/var/lib/db'], directories: [at('files')], granted })

  it('finds the path in the command and in the variables', async () => {
    assert.equal(await find({ command: ['db', '--dir=/var/lib/db/'] }), '"command" refers to /var/lib/db')
    assert.equal(
      await find({ command: 'db', variables: { WAL: '/var/lib/db/wal' } }),
      '"variables" refers to /var/lib/db/wal'
    )
  })

  it('follows a start script to the settings that it names', async () => {
    writeFileSync(at('files/start.sh'), `. ./start.sh\nexec db -c ${at('db.conf')}`)
    writeFileSync(at('db.conf'), 'store_dir: "/var/lib/db"')
    assert.equal(await find({ command: ['./start.sh'] }, [at('db.conf')]), `${at('db.conf')} refers to /var/lib/db`)
    assert.equal(await find({ command: ['./start.sh'] }), undefined, 'a file that the server cannot read')
  })

  it('takes a path that starts with a variable to be relative', async () => {
    writeFileSync(at('files/db.conf'), 'dir /var/lib/db')
    for (const start of ['$PWD', '"$PWD"', `\${UPSTART_STATE}`, '$(pwd)']) {
      assert.equal(await find({ command: `db --dir ${start}/var/lib/db` }), undefined, start)
      assert.equal(await find({ command: `db -c ${start}/db.conf` }), './db.conf refers to /var/lib/db', start)
    }
  })

  it('ignores comments, source code, similar paths and granted files', async () => {
    writeFileSync(at('files/db.conf'), '# dir /var/lib/db\ndir . # not /var/lib/db\nlog /var/lib/db2 ./var/lib/db')
    writeFileSync(at('files/db.js'), "const dir = process.argv[2] ?? '/var/lib/db'")
    const command = 'exec node db.js . db.conf missing.conf --key /var/lib/db/key'
    assert.equal(await find({ command }, ['/var/lib/db/key']), undefined)
  })
})
