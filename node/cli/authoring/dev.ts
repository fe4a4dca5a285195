/** Implements `upstart dev`, which runs the classes of a directory on this host without a fleet. */
import { type DevInit, dev } from '../../authoring/dev/dev.ts'
import { Exit, jsonLine, printable, printMessage, type Terminal } from '../command-output.ts'

export type DevOptions = Pick<DevInit, 'data' | 'state' | 'port' | 'inspector'> & { parent?: string[]; json?: boolean }

export async function devCommand(source: string, { json, ...options }: DevOptions, terminal: Terminal): Promise<never> {
  await dev({
    source,
    data: options.data,
    state: options.state,
    parents: options.parent ?? [],
    port: options.port,
    inspector: options.inspector,
    say: (line) => printMessage(terminal, line),
    ready: (listener) => {
      if (json === true) return terminal.out(jsonLine(listener))
      const { class: className, version, url, methods, inspector } = listener
      const lines = [`${className} ${version}: ${methods.length === 0 ? url : methods.join(', ')}`]
      if (methods.length > 0)
        lines.push(`  call it: curl -d '[]' ${url}/call/${className}/${methods[0]}    (arguments as a JSON array)`)
      if (inspector !== null)
        lines.push(`  debug it: 127.0.0.1:${inspector} (chrome://inspect, or "attach" in an editor)`)
      terminal.out(printable(terminal, `${lines.join('\n')}\n`))
    }
  })
  // With `--json`, one line per class has already been printed, so there is no final result.
  throw new Exit(0)
}
