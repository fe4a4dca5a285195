/** The checks that `upstart adopt` makes before it stops anything. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { checkMounts } from '../../../../node/platform/adoption/preconditions.ts'

describe('preconditions of an adoption', () => {
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-mounts-'))
  })
  afterEach(() => rmSync(directory, { recursive: true, force: true }))

  it('data is not returned to the mount point of an unmounted disk', function () {
    if (process.platform !== 'linux') this.skip() // lacks: Linux
    const table = join(directory, 'fstab')
    const disk = '/dev/sdz1 /srv/the\\040notes ext4 defaults 0 2'
    writeFileSync(
      table,
      `# ${disk}\n\nproc /proc proc defaults 0 0\n/dev/sdz2 none swap sw 0 0\n/dev/sdz3 /media/a ext4 noauto 0 0\n`
    )
    const paths = ['/proc/notes', '/media/a/notes', '/srv/the notes/data']
    checkMounts(paths, table)
    checkMounts(paths, join(directory, 'missing'))
    writeFileSync(table, disk)
    assert.throws(() => checkMounts(paths, table), { name: 'DiskFailure', message: /the notes\/data / })
    checkMounts(['/srv/the notes of others'], table)
  })
})
