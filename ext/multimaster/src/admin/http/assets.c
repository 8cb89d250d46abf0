/*-------------------------------------------------------------------------
 *
 * assets.c
 *		Style and script of the status page.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "http_private.h"

const char	mtm_http_page_css[] =
":root{--bg:#fff;--fg:#1d2733;--dim:#66727f;--line:#e3e8ed;--panel:#f5f7f9;--shade:#d43d3d;color-scheme:light dark}\n"
"@media(prefers-color-scheme:dark){:root{--bg:#14191f;--fg:#e4e9ee;--dim:#93a0ad;--line:#2b343d;--panel:#1c232b}}\n"
"*{box-sizing:border-box}\n"
"body{margin:0;background:var(--bg);color:var(--fg);font:14px/1.4 system-ui,'DejaVu Sans',sans-serif}\n"
"main{max-width:1180px;margin:0 auto;padding:0 16px 24px}\n"
"header{margin:16px 0;padding:12px 16px;border-left:8px solid;background:var(--panel)}\n"
"header h1{margin:0;font-size:20px}header p{margin:4px 0 0;color:var(--dim);overflow-wrap:anywhere}\n"
".g-ok{border-color:#2e9d57}.g-degraded{border-color:#e8a90c}.g-down{border-color:#d43d3d}\n"
"table{width:100%;border-collapse:collapse}\n"
"th,td{padding:5px 8px;text-align:left;border-bottom:1px solid var(--line);white-space:nowrap}\n"
"th{color:var(--dim);font-weight:normal}.n{text-align:right;font-variant-numeric:tabular-nums}\n"
"tr.bad td{background:color-mix(in srgb,#d43d3d 12%,transparent)}\n"
"tr:has(+.why) td{border-bottom:0}.why td{padding:0 8px 8px 28px;white-space:normal;overflow-wrap:anywhere}\n"
"td i{color:var(--dim);font-style:normal}\n"
".key{width:12px;height:12px;vertical-align:-1px}\n"
".state{padding:1px 8px;border-radius:9px;color:#fff}\n"
".b-online{background:#2e9d57}.b-draining{background:#4a7fd6}.b-out{background:#7d8a99}\n"
".b-catchup,.b-recovery{background:#d99a00}.b-isolated{background:#a14fc4}\n"
".b-unreachable,.b-disabled,.b-stuck{background:#d43d3d}.b-unknown{background:#a9b3bd}.b-writer{background:var(--fg)}\n"
"nav{margin:18px 0 6px;display:flex;flex-wrap:wrap;gap:6px 12px;align-items:center}nav a{color:inherit}\n"
".keys{margin-left:auto;color:var(--dim)}.keys span{display:inline-block;margin-left:12px}\n"
".keys i{display:inline-block;width:12px;height:12px;margin-right:4px;vertical-align:-1px}\n"
".keys .b-writer{height:4px;vertical-align:3px}\n"
"svg{display:block;width:100%;height:auto}table svg{display:inline-block}.narrow{display:none}\n"
"svg text{font-family:system-ui,'DejaVu Sans',sans-serif;fill:var(--fg);font-size:12px}\n"
"svg .tick{fill:var(--dim);font-size:11px}svg .title{font-weight:bold;font-size:13px}svg .lane{font-size:13px}\n"
"svg .legend{font-size:12px}svg .in-lane{fill:#fff;font-weight:bold}\n"
".grid{stroke:var(--line);stroke-width:1}.empty{fill:var(--panel)}.shade{fill:var(--shade);opacity:.1}\n"
".s-online{fill:#2e9d57}.s-draining{fill:#4a7fd6}.s-out{fill:#7d8a99}.s-catchup,.s-recovery{fill:#d99a00}\n"
".s-isolated{fill:#a14fc4}.s-unreachable,.s-disabled,.s-stuck{fill:#d43d3d}.writer{fill:var(--fg)}\n"
".line{fill:none;stroke-width:2;stroke-linejoin:round;stroke-linecap:round}.dashed{stroke-dasharray:5 4}\n"
".c1{stroke:#0072b2}.c2{stroke:#00a6a6}.c3{stroke:#96643c}.c4{stroke:#d4498f}.c5{stroke:#56b4e9}.c6{stroke:#c8500a}.c7{stroke:#808f1a}.c8{stroke:#5f6b78}\n"
".f1{fill:#0072b2}.f2{fill:#00a6a6}.f3{fill:#96643c}.f4{fill:#d4498f}.f5{fill:#56b4e9}.f6{fill:#c8500a}.f7{fill:#808f1a}.f8{fill:#5f6b78}\n"
"h2{margin:18px 0 6px;font-size:15px}ol{margin:0;padding:0;list-style:none;columns:2}\n"
"li{padding:2px 8px;border-left:4px solid var(--line);margin-bottom:2px;break-inside:avoid}time{color:var(--dim);font-variant-numeric:tabular-nums}\n"
".e-online{border-color:#2e9d57}.e-unreachable,.e-disabled,.e-stuck{border-color:#d43d3d}.e-catchup,.e-recovery{border-color:#d99a00}\n"
".e-isolated{border-color:#a14fc4}.e-draining{border-color:#4a7fd6}\n"
"#stale{display:none;margin:0;padding:8px 16px;background:#d43d3d;color:#fff;position:sticky;top:0}\n"
"body.stale #stale{display:block}body.stale main{opacity:.5}\n"
/* a phone: each row of the table is a card, and the pictures are those made for it */
"@media(max-width:700px){\n"
"main{padding:0 10px 24px}header{margin:10px 0}header h1{font-size:17px}\n"
"thead{display:none}table,tbody,td{display:block}tr{display:flex;flex-wrap:wrap;gap:2px 12px;align-items:baseline;"
"padding:8px;border-bottom:1px solid var(--line)}\n"
"td{padding:0;border:0;white-space:normal}td.address{order:1;flex-basis:100%;color:var(--dim)}td.n{order:2}\n"
"td[data-name]::before{content:attr(data-name) ' ';color:var(--dim)}\n"
"tr.bad{background:color-mix(in srgb,#d43d3d 12%,transparent)}tr.bad td{background:none}\n"
"tr:has(+.why){border-bottom:0;padding-bottom:2px}.why td{padding:0}\n"
".wide{display:none}.narrow{display:block}.keys{margin:0}.keys span{margin:0 10px 0 0}\n"
"nav a,nav b{padding:6px 4px}ol{columns:1}}\n";

const char	mtm_http_page_js[] =
"\"use strict\";\n"
"setInterval(function () {\n"
"	if (document.hidden) return;\n"
"	fetch(location.href, {headers: {Accept: \"text/html\"}, cache: \"no-store\"}).then(function (r) {\n"
"		return r.text();\n"
"	}).then(function (text) {\n"
"		var page = new DOMParser().parseFromString(text, \"text/html\");\n"
"		document.querySelector(\"main\").replaceWith(document.adoptNode(page.querySelector(\"main\")));\n"
"		document.title = page.title;\n"
"		document.body.classList.remove(\"stale\");\n"
"	}).catch(function () {\n"
"		document.body.classList.add(\"stale\");\n"
"	});\n"
"}, 2000);\n";
