/** Compiled in the browser, so decorators are called as functions. */

import "@angular/compiler";
import { Location } from "@angular/common";
import { HttpClient, httpResource, provideHttpClient } from "@angular/common/http";
import { Component, Injectable, inject, provideAppInitializer, signal } from "@angular/core";
import { bootstrapApplication } from "@angular/platform-browser";
import { connectPage } from "@tidings/client/page";

const url = globalThis.TIDINGS_URL;
const currentId = () => Number(location.pathname.split("/").pop());

class TeamService {
  id = signal(currentId());
  team = httpResource(() => `/api/teams/${this.id()}`);
  notes = httpResource(() => `/api/notes/${this.id()}`);
  #http = inject(HttpClient);

  constructor() {
    inject(Location).onUrlChange(() => this.id.set(currentId()));
  }

  addNote() {
    this.#http.post(`/api/notes/${this.id()}`, null).subscribe();
  }
}
Injectable({ providedIn: "root" })(TeamService);

class Page {
  service = inject(TeamService);
  #location = inject(Location);

  titles() {
    return this.service.notes.value().map((note) => note.title);
  }

  navigate(event) {
    event.preventDefault();
    this.#location.go(event.target.pathname);
  }
}
Component({
  selector: "div",
  template: `
    @if (service.team.hasValue() && service.notes.hasValue()) {
      <main><h1>{{ service.team.value().name }}</h1><output>{{ titles().join() }}</output></main>
      <input data-tidings-draft="off">
      <a [href]="service.id() + 1" (click)="navigate($event)">Next</a>
      <button (click)="service.addNote()">Add</button>
    } @else {
      <p>Loading</p>
    }`,
})(Page);

const live = provideAppInitializer(() => {
  const { team, notes } = inject(TeamService);
  connectPage({ url, refresh: () => [team.reload(), notes.reload()] });
});

bootstrapApplication(Page, { providers: [provideHttpClient(), live] });
