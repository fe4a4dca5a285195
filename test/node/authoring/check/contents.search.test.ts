/** SPEC Q44: a check with the normal effort finds the mistakes that only unusual contents show. */
import { describeContentVerdicts } from './content-verdicts.ts'

describeContentVerdicts('normal')
