/** The interface through which the recorder and the sampler observe the requests of a proxy. */
import type { ResponseHead } from './framing.ts'

/**
 * Observes the bodies of a request and its response, without their framing. The buffers are reused, so a tap must copy any data
 * that it keeps.
 */
export interface Tap {
  readonly sent: (data: Buffer) => void
  readonly received: (data: Buffer) => void
  /** Called if both the request and the response were complete. */
  end(response: ResponseHead): void
  /** Always called last, regardless of the outcome. */
  close(): void
}

/** Combines two taps on the same request. */
export function joinTaps(first: Tap | undefined, second: Tap | undefined): Tap | undefined {
  if (first === undefined || second === undefined) return first ?? second
  const both = (use: (tap: Tap) => void): void => {
    use(first)
    use(second)
  }
  return {
    sent: (data) => both((tap) => tap.sent(data)),
    received: (data) => both((tap) => tap.received(data)),
    end: (response) => both((tap) => tap.end(response)),
    close: () => both((tap) => tap.close())
  }
}
