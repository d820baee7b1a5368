"""A minimal W3C WebDriver client that drives headless Chromium through ChromeDriver.

    with Browser() as b:
        b.open("http://127.0.0.1:8500/")
        b.wait(lambda: b.texts("h2") == ["All is well"])
"""

import base64
import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
import urllib.error
import urllib.request

from waiting import TIMEOUT_S, wait_until

CHROMIUM = shutil.which("chromium")
DRIVER = shutil.which("chromedriver")
FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
         "--disable-component-update", "--disable-sync", "--hide-scrollbars",
         "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]  # Chromium otherwise looks up its vendors' hosts
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"  # WebDriver's key for element references
READY = "started successfully on port "


class BrowserError(AssertionError):
    pass


class Browser:
    def __init__(self, width=1280, height=800, is_dark=True):
        self.size, self.is_dark = (width, height), is_dark
        self.directory = tempfile.mkdtemp(prefix="rollcall-browser-")
        self.session = ""

    def __enter__(self):
        # A new session allows killing the driver together with its children.
        self.driver = subprocess.Popen([DRIVER, "--port=0"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                                       text=True, start_new_session=True, env={**os.environ, "HOME": self.directory})
        try:
            line = next(line for line in self.driver.stdout if READY in line)
            self.url = "http://127.0.0.1:" + line.split(READY)[1].strip(" .\n")
            flags = [*FLAGS, f"--user-data-dir={self.directory}/profile",
                     f"--window-size={self.size[0]},{self.size[1]}"]
            flags += ["--no-sandbox"] if os.geteuid() == 0 else []
            options = {"binary": CHROMIUM, "args": flags}
            self.session = "/session/" + self._call("POST", "/session", {"capabilities": {"alwaysMatch": {
                "browserName": "chrome", "goog:chromeOptions": options,
                "goog:loggingPrefs": {"browser": "ALL"}}}})["sessionId"]
            self.resize(*self.size)
            self.set_theme(self.is_dark)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        try:
            if self.session:
                self._call("DELETE", "")
        finally:
            os.killpg(self.driver.pid, signal.SIGKILL)
            self.driver.wait()
            self.driver.stdout.close()
            shutil.rmtree(self.directory, ignore_errors=True)

    def _call(self, method, path, body=None):
        request = urllib.request.Request(self.url + self.session + path, method=method,
                                         data=json.dumps(body or {}).encode() if method == "POST" else None)
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_S) as reply:
                return json.load(reply)["value"]
        except urllib.error.HTTPError as error:
            raise BrowserError(json.load(error)["value"]["message"]) from None

    def _devtools(self, command, **params):
        return self._call("POST", "/goog/cdp/execute", {"cmd": command, "params": params})

    def resize(self, width, height, is_phone=False):
        self._devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=2
                       if is_phone else 1, mobile=is_phone)

    def set_theme(self, is_dark):
        self._devtools("Emulation.setEmulatedMedia",
                       features=[{"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}])

    def block(self, *patterns):
        """Makes the requests fail whose URL matches a pattern. Each call replaces the patterns."""
        self._devtools("Network.enable")
        self._devtools("Network.setBlockedURLs", urls=patterns)

    @contextlib.contextmanager
    def slow_link(self, latency_ms):
        def delay(ms):
            self._devtools("Network.emulateNetworkConditions", offline=False, latency=ms, downloadThroughput=-1,
                           uploadThroughput=-1)

        self._devtools("Network.enable")
        delay(latency_ms)
        try:
            yield
        finally:
            delay(0)

    def open(self, url):
        self._call("POST", "/url", {"url": url})

    def run(self, script, *args):
        """Runs a JavaScript function body and returns its result, awaiting a promise."""
        return self._call("POST", "/execute/sync", {"script": script, "args": list(args)})

    def texts(self, selector):
        """Returns the text of each visible matching element."""
        return self.run("return [...document.querySelectorAll(arguments[0])].filter(e => e.offsetParent).map(e => "
                        "e.innerText)", selector)

    def _find(self, selector):
        return self._call("POST", "/element", {"using": "css selector", "value": selector})[ELEMENT]

    def click(self, selector):
        self._call("POST", f"/element/{self._find(selector)}/click")

    def click_at(self, x, y, count, at):
        """A `count` of 2 is the second click of a double click. The page sees the Unix time `at` as that of the
        click, however busy the machine is."""
        for kind in ("mousePressed", "mouseReleased"):
            self._devtools("Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count,
                           timestamp=at)

    def tap(self, x, y, at):
        for kind, points in (("touchStart", [{"x": x, "y": y}]), ("touchEnd", [])):
            self._devtools("Input.dispatchTouchEvent", type=kind, touchPoints=points, timestamp=at)

    def box(self, selector):
        """Returns the place of the first matching element in the window: x, y, width, height, right and bottom."""
        return self.run("return document.querySelector(arguments[0]).getBoundingClientRect()", selector)

    @contextlib.contextmanager
    def as_phone(self):
        self.resize(390, 800, is_phone=True)
        try:
            yield
        finally:
            self.resize(*self.size)

    @contextlib.contextmanager
    def in_background(self):
        """Covers the page with another tab, and yields a function that returns the page's title."""
        own = self._call("GET", "/window")
        other = self._devtools("Target.createTarget", url="about:blank")["targetId"]
        try:
            self.wait(lambda: self.run("return document.hidden"), what="the page is hidden")
            yield lambda: self.run("return document.hidden && document.title")
        finally:
            self._devtools("Target.closeTarget", targetId=other)
            self._call("POST", "/window", {"handle": own})

    @contextlib.contextmanager
    def in_time_zone(self, name):
        self._devtools("Emulation.setTimezoneOverride", timezoneId=name)
        try:
            yield
        finally:
            self._devtools("Emulation.setTimezoneOverride", timezoneId="")

    def accept_certificates(self, are_accepted):
        self._devtools("Security.setIgnoreCertificateErrors", ignore=are_accepted)

    def type(self, selector, text):
        self._call("POST", f"/element/{self._find(selector)}/value", {"text": text})

    def press(self, keys):
        """Types into the element that has the focus."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._call("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def paste(self, text):
        """Inserts the text at once into the element that has the focus."""
        self._devtools("Input.insertText", text=text)

    def compose(self, text):
        """Types the text with an input method, and leaves the composition open."""
        self._devtools("Input.imeSetComposition", text=text, selectionStart=len(text), selectionEnd=len(text))

    def wait(self, condition, deadline=TIMEOUT_S, what="the page"):
        return wait_until(condition, deadline, what)

    def errors(self):
        """Returns the console errors since the last call."""
        return [entry["message"] for entry in self._call("POST", "/se/log", {"type": "browser"})
                if entry["level"] == "SEVERE"]

    def screenshot(self, path):
        with open(path, "wb") as f:
            f.write(base64.b64decode(self._call("GET", "/screenshot")))
