/** Checks the pages on programs: their commands adopt and upgrade a running service, and print what the pages show. */
import { execFileSync } from 'node:child_process'
import { shell } from './pages.ts'
import { Reader } from './reader.ts'

const PAGE = 'docs/tasks/programs.md'

const lacks = (program: string): boolean => {
  try {
    execFileSync(program, ['--version'], { stdio: 'ignore' })
    return false
  } catch {
    return true
  }
}

describe('the pages on programs', function () {
  this.timeout(400_000)
  let reader: Reader | undefined

  before(async function () {
    const lacking = ['/usr/bin/python3', 'curl'].filter(lacks)
    if (lacking.length > 0) {
      console.log(`      skipped: ${lacking.join(' and ')} is not installed here, and the page uses it`)
      this.skip() // lacks: python3 or curl
    }
    reader = await Reader.begin(PAGE, { awaited: /^curl\b/, ports: ['3000', '3001', '4101'] })
  })
  after(async () => {
    // The service is still running if the page failed before the peer adopted it.
    if (reader !== undefined) await shell('kill $(cat service.pid)', reader.directory, reader.environment)
    await reader?.close()
  })

  it('their commands print what they show', async () => {
    for (const page of [PAGE, 'docs/tasks/programs.md', 'docs/tasks/programs.md']) await reader!.follow(page)
  })
})
