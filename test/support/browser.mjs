// browser.mjs URL: a headless Chromium that is told what to do, a line of JSON each, and answers each with one:
//
//   {"run": "document.title"}                                  {"value": ..}: of an expression in the page, awaited
//   {"shot": "build/page.png", "width": 1280, "height": 900}   {"value": true}: a picture of the whole page
//   {"errors": true}                                           {"value": [..]}: what the console has complained about so far
//   {"press": "Tab"}                                           {"value": true}: Tab or Enter on the keyboard
//   {"mouse": "mousePressed", "x": 10, "y": 20}                {"value": true}: the left button; also "mouseReleased"
//   {"window": true}                                           {"value": true}: the URL in one more window, which gets the orders
//
// It ends with its standard input, and Chromium with it. Chromium speaks over two pipes (DevTools protocol), so that there
// is no port to be found, and no package.
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const folder = fileURLToPath(new URL('../../build/browser', import.meta.url));
mkdirSync(folder, { recursive: true });
const profile = mkdtempSync(join(folder, 'profile-'));
const chromium = spawn(
  'chromium',
  [
    '--headless=new',
    '--no-sandbox',
    '--disable-gpu',
    '--disable-dev-shm-usage',
    '--hide-scrollbars',
    '--no-first-run',
    '--disable-background-networking',
    '--disable-component-update',
    `--user-data-dir=${profile}`,
    '--remote-debugging-pipe',
    'about:blank',
  ],
  { stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe'] },
);
const errors = [],
  waiting = new Map();
let last = 0,
  session,
  rest = '';

function send(method, params = {}) {
  const id = ++last;
  chromium.stdio[3].write(JSON.stringify({ id, method, params, sessionId: session }) + '\0');
  return new Promise((done, failed) => waiting.set(id, { done, failed }));
}
chromium.stdio[4].setEncoding('utf8');
chromium.stdio[4].on('data', text => {
  const parts = (rest + text).split('\0');
  rest = parts.pop();
  for (const part of parts) {
    const said = JSON.parse(part);
    if (said.id) {
      const { done, failed } = waiting.get(said.id);
      waiting.delete(said.id);
      if (said.error) failed(new Error(said.error.message));
      else done(said.result);
    }
    if (said.method === 'Runtime.exceptionThrown')
      errors.push(said.params.exceptionDetails.exception?.description ?? said.params.exceptionDetails.text);
    if (said.method === 'Runtime.consoleAPICalled' && said.params.type === 'error')
      errors.push(said.params.args.map(one => one.value).join(' '));
    if (said.method === 'Log.entryAdded' && said.params.entry.level === 'error')
      errors.push(`${said.params.entry.text} ${said.params.entry.url ?? ''}`);
  }
});

async function begin() {
  const { targetInfos } = await send('Target.getTargets');
  await navigate(targetInfos.find(one => one.type === 'page'));
}

async function navigate({ targetId }) {
  ({ sessionId: session } = await send('Target.attachToTarget', { targetId, flatten: true }));
  for (const domain of ['Runtime', 'Log', 'Page']) await send(`${domain}.enable`);
  await send('Page.navigate', { url: process.argv[2] });
}

async function carry_out(order) {
  if (order.errors) return errors;
  if (order.window) {
    session = undefined;
    await navigate(await send('Target.createTarget', { url: 'about:blank', newWindow: true }));
    return true;
  }
  if (order.press) {
    const key = { Tab: { windowsVirtualKeyCode: 9 }, Enter: { windowsVirtualKeyCode: 13, text: '\r' } }[order.press];
    for (const type of ['keyDown', 'keyUp']) await send('Input.dispatchKeyEvent', { type, key: order.press, ...key });
    return true;
  }
  if (order.mouse) {
    await send('Input.dispatchMouseEvent', { type: order.mouse, x: order.x, y: order.y, button: 'left', clickCount: 1 });
    return true;
  }
  if (order.run) {
    const { result, exceptionDetails } = await send('Runtime.evaluate', {
      expression: order.run,
      awaitPromise: true,
      returnByValue: true,
    });
    if (exceptionDetails) throw new Error(exceptionDetails.exception?.description ?? exceptionDetails.text);
    return result.value ?? null;
  }
  await send('Emulation.setEmulatedMedia', {
    features: [{ name: 'prefers-color-scheme', value: order.dark ? 'dark' : 'light' }],
  });
  await send('Emulation.setDeviceMetricsOverride', {
    width: order.width,
    height: order.height,
    deviceScaleFactor: 1,
    mobile: order.width < 600,
  });
  await new Promise(done => setTimeout(done, 1500)); // it is drawn anew with what comes next
  const { data } = await send('Page.captureScreenshot', {
    captureBeyondViewport: true,
    clip: undefined,
    format: 'png',
  });
  writeFileSync(order.shot, Buffer.from(data, 'base64'));
  return true;
}

const started = begin();
for await (const line of createInterface({ input: process.stdin })) {
  await started;
  const answer = await carry_out(JSON.parse(line)).then(
    value => ({ value }),
    error => ({ error: error.message }),
  );
  process.stdout.write(JSON.stringify(answer) + '\n');
}
// All of its processes write to the profile until they have ended.
chromium.on('exit', () => {
  rmSync(profile, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 });
  process.exit();
});
send('Browser.close').catch(() => chromium.kill());
