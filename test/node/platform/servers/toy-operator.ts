/** The author and operator of a `ToyCluster`, who works through the command line with the keys of the test fleet. */
import assert from 'node:assert/strict'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import type { LiveFleet } from '../../../harness/fleet.ts'
import { inProcess } from '../../cli/in-process.ts'
import { ToyCluster } from './toy-cluster.ts'

export class ToyOperator {
  readonly cluster: ToyCluster
  readonly operator = '--sign key-5'
  readonly release = '--sign key-2 --sign key-3'

  constructor(fleet: LiveFleet) {
    this.cluster = new ToyCluster(fleet)
  }

  async run(line: string) {
    const { directory, keys, peers } = this.cluster.fleet
    if (!existsSync(join(directory, 'key-2'))) {
      writeFileSync(join(directory, 'toy-root.json'), keys.rootBytes)
      for (const n of [2, 3, 5]) {
        const pem = privateKeyFromSeed(new Uint8Array(32).fill(n)).export({ format: 'pem', type: 'pkcs8' })
        writeFileSync(join(directory, `key-${n}`), pem, { mode: 0o600 })
      }
    }
    process.env['UPSTART_ROOT'] = 'toy-root.json'
    if (peers.length > 0) process.env['UPSTART_PEER'] = peers[0]!.addresses()[0]
    try {
      return await inProcess(directory, line.split(/ +/), 'upstart')
    } finally {
      for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    }
  }

  async upstart(line: string) {
    const { code, out, error } = await this.run(line)
    assert.equal(code, 0, `${line}: ${out}${error}`)
    return out
  }

  async refused(line: string) {
    const { code, out, error } = await this.run(line)
    assert.notEqual(code, 0, `${line}: ${out}`)
    return error
  }

  /** The options that name all upgrade files before a version. */
  parents(version: number) {
    const files = readdirSync(this.cluster.fleet.directory).filter((name) => /^\d+\.upgrade$/.test(name))
    return files.flatMap((name) => (Number.parseInt(name, 10) < version ? `--parent ${name}` : [])).join(' ')
  }

  packLine(version: number) {
    return `pack v${version} ${this.parents(version)} --no-check ${this.release} -o ${version}.upgrade`
  }

  /** Packs a version with its rollback. The arguments are those of `ToyCluster.write`. */
  async pack(version: number, recipe = {}, ofClass = '', ofUpgrade = '') {
    this.cluster.write(version, recipe, ofClass, ofUpgrade)
    return JSON.parse(await this.upstart(`${this.packLine(version)} --json`))
  }

  async ship(version: number, recipe = {}, ofClass = '', ofUpgrade = '') {
    await this.pack(version, recipe, ofClass, ofUpgrade)
    return await this.upstart(`inject ${version}.upgrade --no-wait`)
  }

  async undo() {
    const { version } = this.cluster.fleet.peers[0]!.status().head
    return await this.upstart(`undo ${this.release} -o ${version + 1}.upgrade`)
  }
}
