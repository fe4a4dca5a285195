/** The base of the fixtures whose real peers form an open fleet, in a temporary directory that has the operator's key `me`. */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inProcess } from '../node/cli/in-process.ts'
import { LiveFleet } from './fleet.ts'
import { removeDirectory } from './removal.ts'

export class OpenFleet {
  readonly directory = mkdtempSync(join(tmpdir(), 'upstart-open-'))
  readonly live = LiveFleet.in(this.directory)

  protected async createRoot(): Promise<void> {
    for (const line of ['keygen me', 'root new --open --root me.pub --sign me']) {
      const { code, error } = await inProcess(this.directory, line.split(' '), 'upstart')
      assert.equal(code, 0, error)
    }
  }

  path(name: string): string {
    return join(this.directory, name)
  }

  async close(): Promise<void> {
    await this.live.processes.end('SIGTERM')
    await this.live.close()
    removeDirectory(this.directory)
  }
}
