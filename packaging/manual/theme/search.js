// Searches the sections of the manual (search/sections.js, see ../hooks.py) for the parameter q.
"use strict";

const MAX_RESULTS = 30;
const EXCERPT_LENGTH = 240;
// The guide comes first, then the reference, then the rest
const GUIDE_BOOST = 1.5;
const REFERENCE_BOOST = 1;
const OTHER_BOOST = 0.7;

// Splits at dots too, so that max_log_size finds multimaster.max_log_size
lunr.tokenizer.separator = /[^\w]+/;

function boostOf(section) {
	if (!section.location.includes("/"))
		return GUIDE_BOOST;
	return section.location.startsWith("reference/") ? REFERENCE_BOOST : OTHER_BOOST;
}

function buildIndex() {
	return lunr(function () {
		this.field("title", {boost: 4});
		this.field("page");
		this.field("text");
		sections.forEach((section, id) => this.add({id, ...section}, {boost: boostOf(section)}));
	});
}

// Sections that have more of the words come first.  Punctuation is never query syntax.
function search(words) {
	const found = hit => Object.keys(hit.matchData.metadata).length;

	return buildIndex().query(query => query.term(words)).sort((a, b) => found(b) - found(a) || b.score - a.score);
}

// The text around the first of the words, which match by their stems
function excerpt(text, stems) {
	const positions = stems.map(stem => text.toLowerCase().indexOf(stem)).filter(position => position >= 0);
	const first = positions.length > 0 ? Math.min(...positions) : 0;
	const start = first < EXCERPT_LENGTH / 2 ? 0 : text.lastIndexOf(" ", first - EXCERPT_LENGTH / 4) + 1;
	const end = text.indexOf(" ", start + EXCERPT_LENGTH);

	return (start > 0 ? "... " : "") + (end < 0 ? text.slice(start) : text.slice(start, end) + " ...");
}

function append(parent, tag, properties) {
	return parent.appendChild(Object.assign(document.createElement(tag), properties));
}

function show(question) {
	const words = lunr.tokenizer(question).map(String).filter(word => word !== "");
	const hits = words.length > 0 ? search(words).slice(0, MAX_RESULTS) : [];

	document.querySelector("input[name=q]").value = question;
	document.getElementById("summary").textContent =
		words.length === 0 ? "Enter one or more words." : `${hits.length > 0 ? "Results" : "No results"} for "${question}".`;
	for (const hit of hits) {
		const section = sections[hit.ref];
		const item = append(document.getElementById("results"), "li");

		append(item, "a", {href: section.location, textContent: section.title});
		if (section.page !== section.title)
			append(item, "small", {textContent: section.page});
		append(item, "p", {textContent: excerpt(section.text, Object.keys(hit.matchData.metadata))});
	}
}

show(new URLSearchParams(location.search).get("q") ?? "");
