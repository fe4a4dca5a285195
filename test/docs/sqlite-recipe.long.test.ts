/** Runs the commands in the README of examples/alembic on a real peer: Alembic migrates the database, and reverts it in the rollback. */
import { spawnSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import { resolve } from 'node:path'
import { PATH } from '../../node/library/program/process.ts'
import { Reader } from './reader.ts'

const PAGE = 'examples/alembic/README.md'

const succeeds = (command: string, ...args: string[]) => spawnSync(command, args, { env: { PATH } }).status === 0

describe(PAGE, function () {
  this.timeout(600_000)
  let reader: Reader | undefined

  before(async function () {
    if (!succeeds('python3', '-c', 'import alembic') || !succeeds('curl', '--version')) {
      console.log('      skipped: the recipe needs curl and python3 with Alembic')
      this.skip() // lacks: alembic or curl
    }
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: ['3000', '4101'] })
    cpSync(resolve(import.meta.dirname, '../../examples/alembic'), reader.directory, { recursive: true })
  })
  after(() => reader?.close())

  it('keeps all notes through the upgrade and the rollback', () => reader!.follow())
})
