import assert from 'node:assert/strict'
import { namesScriptRunner } from '../../../../node/base/os/process-signals.ts'

const isRunner = (line: string): boolean => namesScriptRunner(`${line} `.replaceAll(' ', '\0'))

describe('the command line of a package manager', () => {
  it('Y44: it is recognized with or without its interpreter', () => {
    const lines = [
      'node /usr/bin/npx jobs',
      'node node_modules/.bin/pnpm jobs',
      '/opt/pnpm run jobs',
      '/usr/bin/node .yarn/releases/yarn-4.9.1.cjs jobs',
      'deno task jobs',
      'uv run huey',
      '/usr/bin/python3.11 /usr/bin/pdm run jobs',
      'php /usr/bin/composer run jobs',
      'php composer.phar run jobs'
    ]
    for (const line of lines) assert.ok(isRunner(line), line)
  })

  it('Y44: an application with a similar name is not one', () => {
    const lines = [
      'uvicorn shop:app',
      'node yarn.js',
      'node jobs.js --run',
      'node jobs.js /usr/bin/npm',
      'deno run jobs.ts'
    ]
    assert.deepEqual(lines.filter(isRunner), [])
  })
})
