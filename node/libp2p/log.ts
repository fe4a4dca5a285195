/** Passes the log of a peer, which includes the output of its services, to the program around it. */

import type { ComponentLogger } from '@libp2p/interface'
import { type Logger, pino } from 'pino'
import { levelsOf } from '../peer/config/log-levels.ts'
import type { LogLine, UpstartInit } from './interface.ts'

const SEVERE: readonly LogLine['level'][] = ['warn', 'error', 'fatal']

/** Returns a logger that writes to the node's, and to `onLog`. */
export function createLog(logger: ComponentLogger, logLevel: string, onLog: UpstartInit['onLog']): Logger {
  const log = logger.forComponent('upstart')
  const write = (text: string): void => {
    const line = { message: '', ...JSON.parse(text) } as LogLine
    const target = SEVERE.includes(line.level) ? log.error : log
    target('%s', text.trimEnd())
    // The peer may be in the middle of a step, which the program must neither see nor interrupt by throwing.
    if (onLog !== undefined) queueMicrotask(() => onLog(line))
  }
  return pino(
    {
      level: levelsOf(logLevel)!.rest,
      base: null,
      timestamp: false,
      messageKey: 'message',
      formatters: { level: (level) => ({ level }) },
      serializers: { error: pino.stdSerializers.err }
    },
    { write }
  )
}
