/** Checks that `deploy` accepts the complete service files in docs/tasks/frameworks.md. */
import assert from 'node:assert/strict'
import { parseServiceFile } from '../../node/authoring/application/service-file.ts'
import { blocksOf, readPage } from './pages.ts'

describe('docs/tasks/frameworks.md', () => {
  it('has a valid service file for Django, Rails, Next.js, PHP, Go and a shared database', () => {
    const files = blocksOf(readPage('docs/tasks/frameworks.md')).filter(({ text }) => text.startsWith('name: '))
    const services = files.map(({ text, line }) => parseServiceFile(`line ${line}`, Buffer.from(text)).settings)
    assert.deepEqual(
      services.map(({ command }) => /desk\.wsgi|shop\.wsgi|rails|next|start\.sh|bin\/desk/.exec(command)?.[0]),
      ['desk.wsgi', 'rails', 'next', 'start.sh', 'bin/desk', 'shop.wsgi']
    )
  })
})
