/** Runs the commands in the README of examples/java on a real peer: the upgrade and the rollback, with clients of both versions. */
import { spawnSync } from 'node:child_process'
import { cpSync } from 'node:fs'
import { resolve } from 'node:path'
import { PATH } from '../../../node/library/program/process.ts'
import { Reader } from '../../docs/reader.ts'

const PAGE = 'examples/java/README.md'

/** The example runs source files, which requires the compiler module of a JDK. */
function hasJdk(): boolean {
  const { stdout } = spawnSync('java', ['--list-modules'], { env: { PATH }, encoding: 'utf8' })
  return Number(/^jdk\.compiler@(\d+)/m.exec(stdout ?? '')?.[1]) >= 17
}

describe(PAGE, function () {
  this.timeout(600_000)
  let reader: Reader | undefined

  before(async function () {
    if (!hasJdk() || spawnSync('curl', ['--version']).status !== 0) {
      console.log('      skipped: the example needs curl and a JDK of version 17 or newer')
      this.skip() // lacks: java or curl
    }
    reader = await Reader.begin(PAGE, { awaited: /^$/, ports: ['3000', '3001', '4101'] })
    cpSync(resolve(import.meta.dirname, '../../../examples/java'), reader.directory, { recursive: true })
  })
  after(() => reader?.close())

  it('serves clients of both versions after the upgrade and after the rollback', () => reader!.follow())
})
