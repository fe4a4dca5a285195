/** Reads an HTML page, and separates the values that a user sees or submits from the template around them. */
import { hash } from 'node:crypto'
import { Parser } from 'htmlparser2'
import { withoutId } from '../../../../src/overlay/protocol/route-window.ts'

export interface PageValue {
  /** The innermost elements around the value, such as "tbody.tr.td[2]", or the control, such as "input.price". */
  path: string
  /** What the value is for, such as the control that submits it. It is empty for visible text. */
  role: string
  text: string
  /** Two values are equal if their keys are. */
  key: string
  /** The table row or list item that contains the value. All values of a row share this object. */
  row: { path: string } | undefined
}

export interface PageForm {
  /** The method and the URL. */
  action: string
  /** The names of the controls that the form submits. */
  fields: string[]
  /** The values of the hidden ones among them, by their names. */
  hidden: Map<string, string>
}

export interface Page {
  values: PageValue[]
  forms: PageForm[]
  /** A digest of the elements, and of the wording of labels and navigation. */
  template: string
  /** Digests of the attributes that are not values, and of the inline scripts. */
  attributes: string
  scripts: string
}

type Attributes = Record<string, string | undefined>

interface Element {
  name: string
  attributes: Attributes
  steps: string[]
  row: PageValue['row']
  /** The enclosing `select` or `textarea`. */
  control: Element | undefined
  form: PageForm | undefined
  cells: number
  isUnseen: boolean
  isLabel: boolean
  isHeading: boolean
  isContent: boolean
  isFooter: boolean
}

const NAME = 'name'
const roleOfValue = (name: string): string => `value of ${name}`
const keyOf = (role: string, text: string): string => `${role}\n${role === '' ? text.replaceAll(' ', '') : text}`

const PATH_STEPS = 3
const UNSEEN = new Set(['script', 'style', 'template', 'noscript'])
/** The words in these elements belong to the template. Their numbers, such as the size of a cart, are still values. */
const LABELS = new Set(['nav', 'label', 'button', 'legend', 'thead'])
/** A footer inside these elements is not the footer of the page. */
const CONTENT = new Set(['main', 'article', 'section', 'form', 'table', 'li'])
const ROWS = new Set(['tr', 'li', 'article'])
const VALUE_ATTRIBUTES = new Set(['a href', 'form action', 'input value', 'option value'])
const BUTTONS = new Set(['submit', 'button', 'reset', 'image'])
/** Templates put such punctuation between values, so "Tea (250 g)" adds a value to "Tea", whereas "not paid" changes "paid". */
const SEPARATOR = /([,;:.!?](?: |$)|[()|·•›»]|(?:^| )[-–—/](?: (?!\d)|$))/
/** A dash before an amount is a sign, unless it stands apart between two values, as in "Tea - €5". */
const SIGN = /(?:^|[:(]) *[-–] *$| [-–]$/u
const SIGN_CONTEXT = 16
const INLINE = new Set('a abbr b bdi code data em font i mark output small span strong sub sup u'.split(' '))

/** Whether a text begins with a number, which may follow a currency. */
export const isAmount = (text: string): boolean => /^[^\p{L}\d]*(?:(?:[A-Z]{3}|[A-Z]{1,2}\$)[ -]*)?\d/u.test(text)

/** Collects a page from the parser's events. It builds no tree, so deep nesting cannot exhaust the stack. */
class PageReader {
  readonly page: Page = { values: [], forms: [], template: '', attributes: '', scripts: '' }
  readonly #open: Element[] = []
  readonly #headings: PageValue[] = []
  readonly #dataRows = new Set<PageValue['row']>()
  #text = ''
  /** The end of the visible text in the current block. */
  #line = ''

  onopentag(name: string, attributes: Attributes): void {
    this.#endText()
    const parent = this.#open.at(-1)
    const step = parent !== undefined && (name === 'td' || name === 'th') ? `${name}[${++parent.cells}]` : name
    const steps = [...(parent?.steps ?? []), step].slice(-PATH_STEPS)
    if (!INLINE.has(name)) this.#line = ''
    if (name === 'td') this.#dataRows.add(parent?.row)
    const element: Element = {
      name,
      attributes,
      steps,
      row: ROWS.has(name) ? { path: steps.join('.') } : parent?.row,
      control: parent?.control,
      form: parent?.form,
      cells: 0,
      isUnseen: parent?.isUnseen || UNSEEN.has(name) || 'hidden' in attributes,
      isLabel: parent?.isLabel || LABELS.has(name) || attributes['scope'] === 'col',
      isHeading: parent?.isHeading || (name === 'th' && attributes['scope'] !== 'row'),
      isContent: parent?.isContent || CONTENT.has(name),
      isFooter: parent?.isFooter || (name === 'footer' && !parent?.isContent)
    }
    if (name === 'select' || name === 'textarea') element.control = element
    this.#open.push(element)
    this.page.template += `<${name}>`
    for (const [key, value] of Object.entries(attributes))
      if (!VALUE_ATTRIBUTES.has(`${name} ${key}`)) this.page.attributes += ` ${key}=${value}`
    this.#readAttributes(element)
  }

  ontext(text: string): void {
    this.#text += text
  }

  onclosetag(name: string): void {
    this.#endText()
    if (!INLINE.has(name)) this.#line = ''
    this.#open.pop()
  }

  onend(): void {
    this.#endText()
    // Only the whole row shows whether a `th` labels a column or names a record.
    const headings = this.#headings.filter(({ row }) => !this.#dataRows.has(row))
    const labels = new Set(headings.filter(({ role, text }) => role === 'href' || (role === '' && !/\d/.test(text))))
    this.page.template += headings.map(({ text }) => text).join()
    this.page.values = this.page.values.filter((one) => !labels.has(one))
  }

  #readAttributes(element: Element): void {
    const { name, attributes, control, isLabel, isFooter } = element
    const { href, alt, value, method = 'get', action = '' } = attributes
    const type = attributes['type']?.toLowerCase() ?? ''
    if (name === 'a' && href !== undefined) {
      if (isLabel || isFooter || href.startsWith('#')) this.page.template += href
      else this.#add('href', href, `${element.steps.join('.')}.href`)
    } else if (name === 'img' && alt !== undefined) this.#addVisible(alt)
    else if (name === 'progress' || name === 'meter') this.#addVisible(value ?? '')
    else if (name === 'form') this.#addForm(element, `${method.toUpperCase()} ${action}`)
    else if (name === 'button' || (name === 'input' && BUTTONS.has(type))) {
      if (attributes['name'] === undefined) this.page.template += value ?? ''
      else this.#addControl(element, value)
    } else if (name === 'input' && (type === 'checkbox' || type === 'radio'))
      this.#addControl(element, `${value ?? 'on'}${'checked' in attributes ? ' (selected)' : ''}`)
    else if (name === 'input') this.#addControl(element, value ?? '')
    else if (control === element) this.#addControl(element, undefined)
  }

  #addForm(element: Element, action: string): void {
    element.form = { action, fields: [], hidden: new Map() }
    this.page.forms.push(element.form)
    this.#add('action', action, 'form.action')
  }

  /** The name of a control is a value of its own, so that a missing control is noticed even if its value is random. */
  #addControl(control: Element, value: string | undefined): void {
    const { name, disabled } = control.attributes
    if (name !== undefined && disabled === undefined) {
      this.#add(NAME, name, `${control.name}.${withoutId(name)}.name`)
      control.form?.fields.push(name)
      if (control.attributes['type']?.toLowerCase() === 'hidden') control.form?.hidden.set(name, value ?? '')
    }
    if (value !== undefined) this.#addSubmitted(control, value)
  }

  #addSubmitted({ name: tag, attributes: { name = '' } }: Element, value: string): void {
    this.#add(roleOfValue(name), value, name === '' ? tag : `${tag}.${withoutId(name)}`)
  }

  #endText(): void {
    const text = this.#text
    const element = this.#open.at(-1)
    this.#text = ''
    if (element?.name === 'script') this.page.scripts += text
    else if (element?.name === 'textarea') this.#addSubmitted(element, text.replace(/^\r?\n/, ''))
    else this.#addVisible(text)
    if (element?.name !== 'option' || element.control === undefined) return
    const { value = text.trim(), selected } = element.attributes
    this.#addSubmitted(element.control, `${value}${selected === undefined ? '' : ' (selected)'}`)
  }

  #addVisible(text: string): void {
    const { isUnseen, isFooter, isLabel, steps = ['body'] } = this.#open.at(-1) ?? {}
    for (const [at, part] of text.replaceAll(/\s+/g, ' ').split(SEPARATOR).entries()) {
      const phrase = part.trim()
      const isSeparator = at % 2 === 1
      const sign = SIGN.test(this.#line) && isAmount(phrase) ? '-' : ''
      if (!isUnseen) this.#line = (this.#line + part).slice(-SIGN_CONTEXT)
      if (isSeparator || isUnseen || isFooter || (isLabel && !/\d/.test(phrase))) this.page.template += phrase
      else if (phrase !== '') this.#add('', sign + phrase, steps.join('.'))
    }
  }

  #add(role: string, text: string, path: string): void {
    this.page.values.push({ path, role, text, key: keyOf(role, text), row: this.#open.at(-1)?.row })
    if (this.#open.at(-1)?.isHeading) this.#headings.push(this.page.values.at(-1)!)
  }
}

export function readPage(html: string): Page {
  const reader = new PageReader()
  new Parser(reader).end(html)
  const { page } = reader
  for (const part of ['template', 'attributes', 'scripts'] as const) page[part] = hash('sha256', page[part])
  return page
}

/** Returns the page as it would be if some of its controls had other names. @param names the other names, by the present ones */
export function renameControls(page: Page, names: ReadonlyMap<string, string>): Page {
  if (names.size === 0) return page
  const rename = (name: string): string => names.get(name) ?? name
  const roles = new Map([...names].map(([now, other]) => [roleOfValue(now), roleOfValue(other)]))
  const values = page.values.map((one) => {
    const role = roles.get(one.role) ?? one.role
    const text = role === NAME ? rename(one.text) : one.text
    return { ...one, role, text, key: keyOf(role, text) }
  })
  return { ...page, values, forms: page.forms.map((one) => ({ ...one, fields: one.fields.map(rename) })) }
}
