/** Runs the commands of one application's life, and writes them and their output to a transcript. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync } from 'node:fs'

export interface Exit {
  code: number | null
  stdout: string
  /** Both streams, in the order in which they were written. */
  output: string
}

export const lastLines = (text: string, count: number): string => text.trimEnd().split('\n').slice(-count).join('\n')

export class Shell {
  /** The variables of all later commands. */
  readonly environment: NodeJS.ProcessEnv
  readonly #transcript: string

  constructor(transcript: string, environment: NodeJS.ProcessEnv) {
    this.#transcript = transcript
    this.environment = environment
  }

  record(text: string): void {
    appendFileSync(this.#transcript, `${new Date().toISOString().slice(11, 19)} ${text}\n`)
  }

  /** @param isQuiet whether the transcript omits the output */
  async attempt(cwd: string, [program, ...args]: readonly string[], isQuiet = false): Promise<Exit> {
    this.record(`$ ${[program, ...args].join(' ')}`)
    const child = spawn(program!, args, { cwd, env: this.environment, stdio: ['ignore', 'pipe', 'pipe'] })
    const printed = { stdout: '', output: '' }
    child.stdout.setEncoding('utf8').on('data', (text: string) => {
      printed.stdout += text
    })
    for (const stream of [child.stdout, child.stderr])
      stream.setEncoding('utf8').on('data', (text: string) => {
        printed.output += text
        if (!isQuiet) appendFileSync(this.#transcript, text)
      })
    const [code] = (await once(child, 'close')) as [number | null]
    if (code !== 0) this.record(`exit code ${code}`)
    return { code, ...printed }
  }

  /** @returns the standard output @throws unless the command exits with 0 */
  async run(cwd: string, command: readonly string[], isQuiet = false): Promise<string> {
    const { code, stdout, output } = await this.attempt(cwd, command, isQuiet)
    if (code !== 0) throw new Error(`"${command.join(' ')}" exited with ${code}:\n${lastLines(output, 8)}`)
    return stdout
  }
}
