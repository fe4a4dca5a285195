export { default } from '../echo1/object.ts'
