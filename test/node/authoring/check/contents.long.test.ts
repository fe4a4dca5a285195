/** SPEC Q44: a short check finds the mistakes that only unusual contents show. */
import { describeContentVerdicts } from './content-verdicts.ts'

describeContentVerdicts('short')
