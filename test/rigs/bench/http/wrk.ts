/** Measures request rates with `wrk`, as an independent check of the benchmark's own client. */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

/** @returns the requests per second @throws Error if `wrk` is not installed, or if a request fails */
export async function measureWithWrk(port: number, connections: number): Promise<number> {
  const args = ['--threads=1', `--connections=${connections}`, '--duration=2s', `http://127.0.0.1:${port}/`]
  const { stdout } = await promisify(execFile)('wrk', args)
  const rate = /^Requests\/sec:\s+([\d.]+)$/m.exec(stdout)?.[1]
  if (rate === undefined || /Socket errors|Non-2xx/.test(stdout)) throw new Error(`wrk has failed:\n${stdout}`)
  return Number(rate)
}
