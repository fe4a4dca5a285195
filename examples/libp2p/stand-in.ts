import { functionsOf } from './functions.ts'

export default () => functionsOf([])
