/** The signals with which an author can have a server, an application or a worker stopped. */
export const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const

export type StopSignal = (typeof STOP_SIGNALS)[number]
