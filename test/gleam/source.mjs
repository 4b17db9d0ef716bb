// source.mjs: Gleam sources as text. Finds them, and blanks out comments and strings.
import fs from 'node:fs'
import path from 'node:path'

// [{ name: 'remora/codec', file, text }] of every .gleam file below a folder that is there.
export function modules(folder) {
  if (!fs.existsSync(folder)) return []
  return fs
    .readdirSync(folder, { recursive: true })
    .map((name) => name.split(path.sep).join('/'))
    .filter((name) => name.endsWith('.gleam'))
    .sort()
    .map((name) => {
      const file = path.join(folder, name)
      return { name: name.replace(/\.gleam$/, ''), file, text: fs.readFileSync(file, 'utf8') }
    })
}

// The modules of each Gleam project in erl/examples.
export const exampleProjects = () =>
  fs.readdirSync('erl/examples').sort().map((name) => modules(`erl/examples/${name}/src`)).filter((found) => found.length)

// The same text with blanks for comments, and for what strings hold. Lines and columns stay.
export function code(text) {
  let out = ''
  for (let i = 0; i < text.length; ) {
    if (text.startsWith('//', i)) {
      for (; i < text.length && text[i] !== '\n'; i++) out += ' '
    } else if (text[i] === '"') {
      out += text[i++]
      for (; i < text.length && text[i] !== '"'; i++) {
        if (text[i] === '\\') (out += ' '), i++
        out += text[i] === '\n' ? '\n' : ' '
      }
      out += text[i++] ?? ''
    } else out += text[i++]
  }
  return out
}

export const lineOf = (text, index) => text.slice(0, index).split('\n').length
