/** Compares what the manual says about service files with the product, and with what `scripts/apps` runs. */
import assert from 'node:assert/strict'
import { mkdtempDisposableSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parse } from 'yaml'
import { parseServiceFile } from '../../node/authoring/application/service-file.ts'
import { programVariables } from '../../node/library/program/host-variables.ts'
import { applicationSchema } from '../../src/upgrade/application/application.ts'
import { MEDIAWIKI_KEYS, SERVER_FILES } from '../rigs/apps/drivers/mediawiki.ts'
import { blocksOf, blocksUnder, readPage } from './pages.ts'

describe('docs/tasks/frameworks.md', () => {
  it('has a valid service file for Django, Rails, Next.js, PHP, Go and shared databases', () => {
    const files = blocksOf(readPage('docs/tasks/frameworks.md')).filter(({ text }) => text.startsWith('name: '))
    const services = files.map(({ text, line }) => parseServiceFile(`line ${line}`, Buffer.from(text)).settings)
    assert.deepEqual(
      services.map(
        ({ command }) => /desk\.wsgi|shop\.wsgi|rails|next|start\.sh|bin\/desk|server\.js/.exec(command)?.[0]
      ),
      ['desk.wsgi', 'rails', 'next', 'start.sh', 'bin/desk', 'shop.wsgi', 'server.js', 'rails']
    )
  })

  it('shows the files with which scripts/apps runs PHP, without the settings for root and for a faster test', () => {
    const [service, ...files] = blocksUnder(readPage('docs/tasks/frameworks.md'), 'PHP')
    assert.deepEqual(parse(service!.text), { name: 'Desk', ...MEDIAWIKI_KEYS, hosts: 'one' })
    const omitted = /user root;\nmaster_process off;\n| --allow-to-run-as-root| -d opcache\S+/g
    assert.deepEqual(
      files.map(({ text }) => `${text.replace(/^[#;] /, '')}\n`),
      Object.entries(SERVER_FILES).map(([name, text]) => `${name}\n${text.replaceAll(omitted, '')}`)
    )
  })
})

describe('docs/tasks/secrets.md', () => {
  it('a secret overrides a variable, even if "names" does not list it', () => {
    using directory = mkdtempDisposableSync(join(tmpdir(), 'upstart-docs-'))
    const file = join(directory.path, 'desk.env')
    writeFileSync(file, 'MODE=secret\n')
    const application = applicationSchema.parse({ data: [], variables: { MODE: 'public' } })
    assert.deepEqual(programVariables({ application, environment: { file, names: [] } }), { MODE: 'secret' })
  })
})
