/**
 * Generates the reference pages in docs/reference: configuration.md, commands.md, scenario.md, signals.md, dependencies.md and api.md, and the
 * JSON Schema of the service file. A test checks that they are up to date. Usage: node scripts/reference.ts
 */
import { writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { apiPage, openSources } from './src/docs/api.ts'
import { commandsPage } from './src/docs/commands.ts'
import { configurationPage } from './src/docs/configuration.ts'
import { dependenciesPage } from './src/docs/dependencies.ts'
import { scenarioPage } from './src/docs/scenario.ts'
import { serviceSchemaFile } from './src/docs/service-schema.ts'
import { signalsPage } from './src/docs/signals.ts'

const docs = resolve(import.meta.dirname, '../docs/reference')
await writeFile(join(docs, 'configuration.md'), configurationPage())
await writeFile(join(docs, 'commands.md'), commandsPage())
await writeFile(join(docs, 'scenario.md'), scenarioPage())
await writeFile(join(docs, 'signals.md'), signalsPage())
await writeFile(join(docs, 'dependencies.md'), dependenciesPage())
await writeFile(join(docs, 'service-file.schema.json'), serviceSchemaFile())
const sources = openSources()
try {
  await writeFile(join(docs, 'api.md'), apiPage(sources))
} finally {
  sources.close()
}
