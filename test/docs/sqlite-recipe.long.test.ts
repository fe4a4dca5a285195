/** Runs the SQLite recipe of docs/tasks/migrations.md on a real peer: Alembic migrates the database, and reverts it in the rollback. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { PATH } from '../../node/library/program/process.ts'
import { blocksOf } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/migrations.md'

const succeeds = (command: string, ...args: string[]) => spawnSync(command, args, { env: { PATH } }).status === 0

describe(`${PAGE}, SQLite with an existing migration tool`, function () {
  this.timeout(600_000)
  let reader: Reader | undefined

  before(async function () {
    if (!succeeds('python3', '-c', 'import alembic') || !succeeds('curl', '--version')) {
      console.log('      skipped: the recipe needs curl and python3 with Alembic')
      this.skip() // lacks: alembic or curl
    }
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: ['3000', '4101'] })
  })
  after(() => reader?.close())

  it('keeps all notes through the upgrade and the rollback', async () => {
    const blocks = blocksOf(readFileSync(resolve(import.meta.dirname, '../..', PAGE), 'utf8'))
    const first = blocks.findIndex(({ text }) => text.startsWith('# notes/'))
    assert.notEqual(first, -1)
    for (const block of blocks.slice(first)) await (block.language === 'sh' ? reader!.run(block) : reader!.write(block))
  })
})
