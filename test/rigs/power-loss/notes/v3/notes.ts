export { default } from '../v1/notes.ts'
