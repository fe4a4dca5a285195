import { InlineHost } from '../../../harness/inline-host.ts'
import { hostContract } from './contract.ts'

hostContract('inline', (options) => new InlineHost(options))
