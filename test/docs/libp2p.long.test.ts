/** Follows the guide to the libp2p service in a copy of the examples. */
import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { Reader } from './reader.ts'

const EXAMPLE = 'examples/libp2p'

describe('the guide to the libp2p service', function () {
  this.timeout(400_000)
  let reader: Reader
  before(async () => {
    reader = await Reader.begin('docs/guides/libp2p.md', { awaited: /^$/, ports: [] })
    await reader.enterClone()
    await cp(join(import.meta.dirname, '../..', EXAMPLE), join(reader.workingDirectory, EXAMPLE), { recursive: true })
  })
  after(() => reader.close())

  it('its commands print what they show', () => reader.follow())
})
